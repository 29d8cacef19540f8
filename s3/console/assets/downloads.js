// Opens and downloads single objects and versions. The browser gets them from the S3 endpoint itself.

import { $, element } from './dom.js';
import { checkPath, pathOf } from './s3.js';
import { endpoint, link, uriEncode } from './signing.js';

const DAY_SECS = 24 * 3600;

const PICTURE = /\.(png|jpe?g|gif|webp|avif|svg|bmp|ico)$/i;
const TEXT = /\.(txt|md|log|csv|json|ya?ml|toml|ini|conf)$/i;
const NEW_TAB = { target: '_blank', rel: 'noopener noreferrer' };

const fileNameOf = ({ key }) => key.slice(key.lastIndexOf('/') + 1);
const attachment = object => `attachment; filename*=UTF-8''${uriEncode(fileNameOf(object))}`;

function urlOf(object, query, seconds) {
  return link('GET', pathOf(object), { versionId: object.versionId, ...query }, seconds);
}

/// A link that shows a picture in a dialog, and anything else in a new tab.
export function objectLink(object, name) {
  const query = {
    'response-content-type': TEXT.test(object.key) ? 'text/plain; charset=utf-8' : null,
    // A proxy may give S3 the console's origin, in which a stored page must not run.
    'response-content-disposition': endpoint().origin === location.origin ? attachment(object) : null,
  };
  const anchor = element('a', { href: urlOf(object, query, DAY_SECS), ...NEW_TAB }, name);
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
  element('a', { href: urlOf(object, { 'response-content-disposition': attachment(object) }), ...NEW_TAB }).click();
}
