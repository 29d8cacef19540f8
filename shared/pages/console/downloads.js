// Opens, downloads and shares objects and their versions.

import { $, count, element, report } from './dom.js';
import { LONG_TIMEOUT_MS, checkPath, send } from './s3.js';
import { link, uriEncode } from './signing.js';

const DAY_SECS = 24 * 3600;
const WEEK_SECS = 7 * DAY_SECS;
/// A click may open only one tab, so several objects are downloaded through the browser's memory.
const MAX_BUFFERED_BYTES = 256 * 2 ** 20;
/// Chromium drops downloads beyond ten in a second.
const DOWNLOAD_INTERVAL_MS = 150;
/// Long enough for the browser to start saving the blob.
const BLOB_LIFETIME_MS = 10_000;

const PICTURE = /\.(png|jpe?g|gif|webp|avif|svg|bmp|ico)$/i;
const TEXT = /\.(txt|md|log|csv|json|ya?ml|toml|ini|conf)$/i;
const NEW_TAB = { target: '_blank', rel: 'noopener noreferrer' };

const pathOf = ({ bucket, key }) => `${bucket}/${key}`;
const fileNameOf = ({ key }) => key.slice(key.lastIndexOf('/') + 1);

function urlOf(object, query, seconds) {
  return link('GET', pathOf(object), { versionId: object.versionId, ...query }, seconds);
}

/// A link that shows a picture in a dialog, and anything else in a new tab.
export function objectLink(object, name) {
  const type = { 'response-content-type': TEXT.test(object.key) ? 'text/plain; charset=utf-8' : null };
  const anchor = element('a', { href: urlOf(object, type, DAY_SECS), ...NEW_TAB }, name);
  anchor.addEventListener('click', event => {
    if (!PICTURE.test(object.key) || event.ctrlKey || event.metaKey || event.shiftKey) return;
    event.preventDefault();
    $('picture').querySelector('img').replaceWith(element('img', { src: anchor.href, alt: name }));
    $('picture').showModal();
  });
  return anchor;
}

export function download(object) {
  checkPath(pathOf(object));
  const disposition = `attachment; filename*=UTF-8''${uriEncode(fileNameOf(object))}`;
  element('a', { href: urlOf(object, { 'response-content-disposition': disposition }), ...NEW_TAB }).click();
}

async function downloadBuffered(object) {
  if (object.isFolder) throw new Error('Open the folder to download its objects.');
  if (object.size > MAX_BUFFERED_BYTES) {
    throw new Error(`It is larger than ${bytes(MAX_BUFFERED_BYTES)}. Use the Download button in its row.`);
  }
  const { blob } = await send('GET', pathOf(object), {}, { timeoutMs: LONG_TIMEOUT_MS });
  // A blob has the console's origin, so it must never be rendered as a page.
  const href = URL.createObjectURL(new Blob([blob], { type: 'application/octet-stream' }));
  element('a', { href, download: fileNameOf(object) }).click();
  setTimeout(() => URL.revokeObjectURL(href), BLOB_LIFETIME_MS);
  await new Promise(resolve => setTimeout(resolve, DOWNLOAD_INTERVAL_MS));
}

export async function downloadAll(objects, progress) {
  const errors = [];
  for (const [index, object] of objects.entries()) {
    progress(`${index + 1} of ${objects.length}`);
    await downloadBuffered(object).catch(error => errors.push([object.key, error.message]));
  }
  const failed = errors.length ? ` ${errors.length} could not be downloaded:` : '';
  report(`Downloaded ${count(objects.length - errors.length, 'object')}.${failed}`, errors);
}

/// Copies presigned URLs, one per line.
export async function copyLinks(objects) {
  if (objects.some(object => object.isFolder)) throw new Error('A folder has no link. Select only objects.');
  objects.map(pathOf).forEach(checkPath);
  const text = objects.map(object => urlOf(object, {}, WEEK_SECS)).join('\n');
  // Only pages of https and localhost may use the clipboard.
  if (!navigator.clipboard) {
    $('links').querySelector('textarea').value = text;
    $('links').showModal();
    $('links').querySelector('textarea').select();
    return '';
  }
  await navigator.clipboard.writeText(text);
  return 'Copied, valid for up to 7 days.';
}
