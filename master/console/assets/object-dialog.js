// The dialog of one object or version: its preview, its details and its actions.
//
// No preview can run a stored script: SVG is shown as an image, and HTML as its source text. None uses a blob URL,
// which would have the console's origin if the user opened it in a tab.

import { kindOf, previewTypeOf } from './content-types.js';
import { detailsOf } from './details.js';
import { button, deleteButton, element, load, openDialog, statusLine } from './dom.js';
import { charsetOf, download, mediaUrl, objectLink, viewUrl } from './downloads.js';
import { showText, watchMedia } from './preview.js';
import { headObject, pathOf, request } from './s3.js';

/// A browser loads an image whole. It reads other previews only in part.
const MAX_IMAGE_BYTES = 16 * 2 ** 20;
const COMPRESSION = /gzip|deflate|br|zstd/i;

/// Why an object has no preview, or empty.
function obstacleOf(kind, headers) {
  const size = parseInt(headers.get('content-length'));
  if (size === 0) return 'The object is empty.';
  if (!kind) return 'Objects of this type have no preview.';
  if (kind !== 'image') return '';
  // Its stored size does not limit what the browser would decompress.
  if (COMPRESSION.test(headers.get('content-encoding'))) return 'Images with a content encoding have no preview.';
  return size <= MAX_IMAGE_BYTES ? '' : `Images over ${bytes(MAX_IMAGE_BYTES)} have no preview.`;
}

/// Adds the preview before `status`, and returns the text for that.
async function addPreview(object, headers, status) {
  const type = previewTypeOf(object.key, headers.get('content-type') ?? '');
  const kind = kindOf(type);
  const obstacle = obstacleOf(kind, headers);
  if (obstacle) return obstacle;
  if (kind === 'text') {
    const place = element('pre', { tabIndex: 0, hidden: true });
    status.before(place);
    return showText(place, await request('GET', pathOf(object), { versionId: object.versionId }));
  }
  const src = mediaUrl(object, type);
  // An image that is dragged and released would count as a file to upload.
  const media = kind === 'image'
    ? element('img', { alt: 'Preview', draggable: false, src })
    : element(kind, { controls: true, preload: 'none', src });
  status.before(media);
  watchMedia(media, status);
  return '';
}

function previewOf(object, head) {
  const status = statusLine();
  load(status, () => head.then(headers => addPreview(object, headers, status), error => `No preview. ${error.message}`));
  return element('div', { id: 'preview' }, status);
}

function showObject(object, { share, question, remove }) {
  // The object may have changed since it was listed, so its headers decide the preview.
  const head = headObject(object, { 'x-amz-checksum-mode': 'ENABLED' });
  const open = Object.assign(objectLink(object, 'Open'), { className: 'button', title: 'Open in a new tab' });
  // The preview reports an object that cannot be read.
  head.then(headers => charsetOf(object, headers)).then(charset => { open.href = viewUrl(object, undefined, charset); }, () => {});
  const buttons = [
    Object.assign(button('Download', () => download(object)), { className: 'primary' }),
    open,
    ...share ? [button('Share', share)] : [],
    deleteButton(question, async () => {
      await remove();
      dialog.close();
    }),
  ];
  const toolbar = element('div', { className: 'inline' }, ...buttons);
  const actions = element('div', { className: 'object-actions' }, toolbar, statusLine());
  const content = element('div', { className: 'object' }, previewOf(object, head), detailsOf(object, head));
  const dialog = openDialog('details', object.key, actions, content);
}

/// A link that opens the dialog, or with a modifier key the object itself.
///
/// `actions` has `remove`, the `question` that comes before it, and optionally `share`.
export function dialogLink(object, name, actions) {
  const anchor = objectLink(object, name);
  anchor.ariaHasPopup = 'dialog';
  anchor.addEventListener('click', event => {
    if (event.ctrlKey || event.metaKey || event.shiftKey) return;
    event.preventDefault();
    showObject(object, actions);
  });
  return anchor;
}
