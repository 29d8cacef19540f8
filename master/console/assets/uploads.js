// Uploads files that were chosen or dropped, one after the other. They continue while other views are shown.

import { $, count, report, whileChanging } from './dom.js';
import { currentRoute, refresh } from './routes.js';
import { checkPath, failure } from './s3.js';
import { endpoint, link } from './signing.js';
import { Failures, failureRow, progressRow } from './transfers.js';

/// The limit of PutObject.
const MAX_BYTES = 5 * 2 ** 30;

/// The start of a text file from which its encoding is told.
const SAMPLE_BYTES = 64 * 1024;

/// The file's type, with a charset if it is text in UTF-8 that is not all ASCII.
async function typeOf(file) {
  if (!file.type.startsWith('text/')) return file.type;
  const text = await file.slice(0, SAMPLE_BYTES).text();
  // The last character may be cut.
  const isUtf8 = /[^\0-\x7f]/.test(text) && !text.slice(0, -1).includes('\ufffd');
  return isUtf8 ? `${file.type}; charset=utf-8` : file.type;
}

/// `fetch` does not report the progress of an upload.
function put(path, file, type, signal, onProgress) {
  return new Promise((resolve, reject) => {
    signal.throwIfAborted();
    const request = new XMLHttpRequest();
    request.open('PUT', link('PUT', path));
    if (type) request.setRequestHeader('Content-Type', type);
    request.upload.onprogress = ({ loaded }) => onProgress(loaded, file.size);
    signal.onabort = () => request.abort();
    // A file that was sent whole is stored all the same, so its response is awaited.
    request.upload.onload = () => { signal.onabort = null; };
    request.onabort = () => reject(signal.reason);
    request.onload = () => {
      if (request.status === 200) resolve();
      else reject(failure(request.responseText, request.status));
    };
    request.onerror = () => {
      reject(new Error(`${endpoint().host} rejected the upload or is unreachable, or the file cannot be read.`));
    };
    request.send(file);
  });
}

/// Each dropped file, with its path below what was dropped.
async function* filesIn(entries, folder = '') {
  for (const entry of entries) {
    if (entry.isFile) {
      yield [folder + entry.name, await new Promise((resolve, reject) => entry.file(resolve, reject))];
      continue;
    }
    const reader = entry.createReader();
    let batch;
    do {
      batch = await new Promise((resolve, reject) => reader.readEntries(resolve, reject));
      yield* filesIn(batch, `${folder}${entry.name}/`);
    } while (batch.length);
  }
}

function showFailure(name, message) {
  $('uploads').append(failureRow(name, `Upload failed. ${message}`));
}

/// Returns whether the file was stored. A retry goes to the same folder, whichever is shown by then.
async function uploadOne(route, [name, file], signal, onProgress, failures) {
  if (file.size > MAX_BYTES) {
    showFailure(name, `It is larger than ${bytes(MAX_BYTES)}. Use an S3 client, which uploads it in parts.`);
    return false;
  }
  const path = `${route.bucket}/${route.folder}${name}`;
  try {
    checkPath(path);
    await put(path, file, await typeOf(file), signal, onProgress);
    return true;
  } catch (error) {
    if (error !== signal.reason) failures.add(name, `Upload failed. ${error.generalMessage ?? error.message}`, [name, file]);
    return false;
  }
}

/// Files are [name, file]. They share one row, whose button cancels all that are left.
async function uploadAll(route, files) {
  const controller = new AbortController();
  const { row, showProgress } = progressRow('', '', () => controller.abort());
  const failures = new Failures($('uploads'), files.length, failed => whileChanging(() => uploadAll(route, failed)));
  $('uploads').prepend(row);
  let stored = 0;
  for (const [index, [name, file]] of files.entries()) {
    if (controller.signal.aborted) break;
    row.querySelector('.file-name').textContent = files.length > 1 ? `${name} (${index + 1} of ${files.length})` : name;
    showProgress(0, file.size);
    if (await uploadOne(route, [name, file], controller.signal, showProgress, failures)) stored++;
  }
  row.remove();
  if (controller.signal.aborted) {
    report(`The upload was cancelled after ${stored} of ${count(files.length, 'file')}.`, [], 'at-risk');
  }
  const { bucket, folder, view } = currentRoute();
  if (bucket === route.bucket && folder === route.folder && view === route.view) refresh($('view'));
}

async function uploadDropped(route, entries) {
  const files = [];
  try {
    for await (const file of filesIn(entries)) files.push(file);
  } catch (error) {
    showFailure('Cannot read a folder', `Nothing was uploaded. ${error.message}`);
    return;
  }
  await uploadAll(route, files);
}

export function acceptUploads(form) {
  form.addEventListener('change', ({ target }) => {
    const files = [...target.files].map(file => [file.webkitRelativePath || file.name, file]);
    form.reset();
    whileChanging(() => uploadAll(currentRoute(), files));
  });
}

for (const name of ['dragover', 'dragleave', 'drop']) {
  addEventListener(name, event => {
    if (!event.dataTransfer.types.includes('Files')) return;
    // Otherwise the browser leaves the page to show the file.
    event.preventDefault();
    $('store')?.classList.toggle('over', name === 'dragover');
    if (name !== 'drop' || !$('store')) return;
    const entries = [...event.dataTransfer.items].map(item => item.webkitGetAsEntry()).filter(Boolean);
    whileChanging(() => uploadDropped(currentRoute(), entries));
  });
}
