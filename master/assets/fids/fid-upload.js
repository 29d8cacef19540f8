// Sends chosen and dropped files to /submit, a few at a time, and shows the progress of each.

import { $, say, whileChanging } from './dom.js';
import { MAX_REMEMBERED } from './fid-memory.js';
import { Failures, failureRow, progressRow } from './transfers.js';

/// A browser opens six connections to a server, and the page needs some too.
const CONCURRENCY = 3;

const waiting = [];
let running = 0;

/// RFC 8187 reserves more characters than URLs do.
const encodeName = name =>
  encodeURIComponent(name).replace(/['()*]/g, character => `%${character.charCodeAt(0).toString(16)}`);

/// Through `XMLHttpRequest`, because `fetch` does not report progress. The body is the file itself, because a form
/// would alter quotes in its name. As with curl, the server derives the type from the name.
function submit(file, signal, onProgress) {
  return new Promise((resolve, reject) => {
    signal.throwIfAborted();
    const request = new XMLHttpRequest();
    request.open('POST', $('upload').action);
    request.responseType = 'json';
    request.setRequestHeader('Content-Type', 'application/octet-stream');
    request.setRequestHeader('Content-Disposition', `inline; filename*=UTF-8''${encodeName(file.name)}`);
    request.upload.onprogress = ({ loaded }) => onProgress(loaded);
    request.onload = () => {
      if (request.response?.fileUrl) resolve(request.response);
      // A proxy's error is not JSON.
      else reject(new Error(request.response?.error ?? `the server returned status ${request.status}`));
    };
    request.onerror = () => reject(new Error('the master is unreachable, or the file cannot be read'));
    request.onabort = () => reject(signal.reason);
    signal.addEventListener('abort', () => request.abort());
    request.send(file);
  });
}

/// Quotes a URL for a shell, unless it is plain.
const asShellWord = url => (/^[\w+.,:/@=-]+$/.test(url) ? url : `'${url.replaceAll("'", '%27')}'`);

const notUploaded = message => `Not uploaded: ${withQuotes(withSpacedSizes(message))}.`;
const failure = (name, message) => failureRow(name, notUploaded(message));

function enqueue(file, onStored, failures) {
  const cancel = new AbortController();
  const { row, showProgress } = progressRow(file.name, 'Waiting', () => { cancel.abort(); row.remove(); });
  const onProgress = sent => {
    showProgress(sent, file.size);
    // The file would be stored all the same, under a fid that nobody knows.
    row.querySelector('button').disabled = sent >= file.size;
  };
  $('transfers').append(row);
  waiting.push(async () => {
    try {
      const { fid, fileUrl } = await submit(file, cancel.signal, onProgress);
      row.remove();
      onStored({ fid, fileUrl, name: file.name, size: file.size, at: Date.now() });
    } catch (error) {
      row.remove();
      if (!cancel.signal.aborted) failures.add(file.name, notUploaded(error.message), file);
    }
  });
  if (running < CONCURRENCY) whileChanging(work);
}

async function work() {
  running++;
  while (waiting.length) await waiting.shift()();
  running--;
}

function uploadAll(files, onStored) {
  // The page could not remember the fids of more.
  if (files.length > MAX_REMEMBERED) {
    const limit = MAX_REMEMBERED.toLocaleString('en');
    return void $('transfers').append(failure(`${files.length} files`, `choose at most ${limit}, or use dulse put`));
  }
  const maxBytes = Number($('upload').dataset.maxBytes);
  const tooLarge = `it is larger than ${bytes(maxBytes)}. Use dulse put, which splits large files, or S3`;
  const failures = new Failures($('transfers'), files.length, failed => uploadAll(failed, onStored));
  for (const file of files) {
    if (file.size > maxBytes) $('transfers').append(failure(file.name, tooLarge));
    else enqueue(file, onStored, failures);
  }
}

function droppedFiles({ items }) {
  const files = [];
  for (const item of [...items].filter(item => item.kind === 'file')) {
    const entry = item.webkitGetAsEntry();
    if (entry?.isDirectory) $('transfers').append(failure(entry.name, 'it is a folder. Drop its files, or use S3'));
    else files.push(item.getAsFile());
  }
  return files;
}

/// `onStored` gets each upload that has succeeded.
export function acceptUploads(onStored) {
  const form = $('upload');
  for (const name of ['dragover', 'dragleave', 'drop']) {
    addEventListener(name, event => {
      if (!event.dataTransfer.types.includes('Files')) return;
      // Otherwise the browser leaves the page to show the file.
      event.preventDefault();
      form?.classList.toggle('over', name === 'dragover');
      if (name !== 'drop') return;
      if (form) uploadAll(droppedFiles(event.dataTransfer), onStored);
      else say($('list-status'), 'Nothing was uploaded, because uploads need a token.', 'bad');
    });
  }
  if (!form) return;
  Object.assign($('chosen'), { multiple: true, className: 'unseen' });
  $('choose').hidden = false;
  // Behind a proxy, only the browser knows the scheme and the path.
  $('submit-url').textContent = asShellWord(form.action);
  form.addEventListener('change', () => {
    uploadAll([...$('chosen').files], onStored);
    form.reset();
  });
}
