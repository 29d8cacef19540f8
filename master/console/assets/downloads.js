// Opens and downloads single objects and versions. The browser gets them from the S3 endpoint itself.

import { typeByName } from './content-types.js';
import { element } from './dom.js';
import { checkPath, pathOf } from './s3.js';
import { link, uriEncode } from './signing.js';

const DAY_SECS = 24 * 3600;

const NEW_TAB = { target: '_blank', rel: 'noopener noreferrer' };

const fileNameOf = ({ key }) => key.slice(key.lastIndexOf('/') + 1);
const attachment = object => `attachment; filename*=UTF-8''${uriEncode(fileNameOf(object))}`;

function urlOf(object, query, seconds) {
  return link('GET', pathOf(object), { versionId: object.versionId, ...query }, seconds);
}

/// A URL at which a browser shows the object. It would take text without a charset for Windows-1252.
export function viewUrl(object, seconds, storedType) {
  const charset = storedType?.match(/;\s*charset="?([\w-]+)/i)?.[1] ?? 'utf-8';
  const type = typeByName(object.key) === 'text/plain' ? `text/plain; charset=${charset}` : null;
  return urlOf(object, { 'response-content-type': type }, seconds);
}

/// A link that opens the object in a new tab.
export const objectLink = (object, name) => element('a', { href: viewUrl(object, DAY_SECS), ...NEW_TAB }, name);

/// For an image or media element. A tab that opens this URL downloads the object, so an SVG's script does not run.
export function mediaUrl(object, type) {
  return urlOf(object, { 'response-content-type': type, 'response-content-disposition': attachment(object) }, DAY_SECS);
}

export function download(object) {
  checkPath(pathOf(object));
  // The browser would decompress an object that is stored with a Content-Encoding.
  const query = { 'response-content-disposition': attachment(object), 'response-content-encoding': 'identity' };
  element('a', { href: urlOf(object, query), ...NEW_TAB }).click();
}
