// Uploads files that were chosen or dropped, one after the other. They continue while other views are shown.

import { $, element, whileChanging } from './dom.js';
import { currentRoute, refresh } from './routes.js';
import { checkPath, failure } from './s3.js';
import { endpoint, link } from './signing.js';

/// `fetch` does not report the progress of an upload.
function put(path, file, progress) {
  return new Promise((resolve, reject) => {
    const request = new XMLHttpRequest();
    request.open('PUT', link('PUT', path));
    request.upload.onprogress = ({ loaded, total }) => progress(`${Math.floor(100 * loaded / (total || 1))} %`);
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

/// It stays until it is dismissed, because the user may be in another view by now.
function showFailure(name, message) {
  const dismiss = element('button', { type: 'button', onclick: () => line.remove() }, 'Dismiss');
  const line = element('li', { className: 'bad', role: 'alert' }, element('b', {}, name), `: ${message} `, dismiss);
  $('uploads').append(line);
}

async function uploadOne(path, name, file) {
  const status = element('b', { role: 'status' });
  const line = $('uploads').appendChild(element('li', {}, `${name}: `, status));
  try {
    checkPath(path);
    await put(path, file, text => { status.textContent = text; });
    line.remove();
  } catch (error) {
    line.remove();
    showFailure(name, `Upload failed. ${error.message}`);
  }
}

async function uploadAll(files) {
  const { bucket, folder } = currentRoute();
  const startedAt = location.hash;
  try {
    for await (const [name, file] of files) await uploadOne(`${bucket}/${folder}${name}`, name, file);
  } catch (error) {
    showFailure('Cannot read a folder', error.message);
  }
  if (location.hash === startedAt) refresh($('view'));
}

export function acceptUploads(form) {
  form.addEventListener('change', ({ target }) => {
    const files = [...target.files].map(file => [file.name, file]);
    form.reset();
    whileChanging(() => uploadAll(files));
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
    whileChanging(() => uploadAll(filesIn(entries)));
  });
}
