// Opens and downloads single objects and versions. The browser gets them from the S3 endpoint itself.

import { typeByName } from './content-types.js';
import { element } from './dom.js';
import { charsetIn, readText } from './preview.js';
import { checkPath, pathOf, request } from './s3.js';
import { link, uriEncode } from './signing.js';

const DAY_SECS = 24 * 3600;

const NEW_TAB = { target: '_blank', rel: 'noopener noreferrer' };

const fileNameOf = ({ key }) => key.slice(key.lastIndexOf('/') + 1);
const attachment = object => `attachment; filename*=UTF-8''${uriEncode(fileNameOf(object))}`;

function urlOf(object, query, seconds) {
  return link('GET', pathOf(object), { versionId: object.versionId, ...query }, seconds);
}

const isPlainText = object => typeByName(object.key) === 'text/plain';

/// The stored charset, or else UTF-8 if the text begins as that. Null leaves the guess to the browser.
export async function charsetOf(object, headers) {
  const stored = charsetIn(headers);
  if (stored || !isPlainText(object)) return stored;
  const { text } = await readText(await request('GET', pathOf(object), { versionId: object.versionId }));
  return text.includes('\ufffd') ? null : 'utf-8';
}

/// A URL at which a browser shows the object. It would take UTF-8 without a charset for Windows-1252.
export function viewUrl(object, seconds = DAY_SECS, charset = 'utf-8') {
  const type = charset ? `text/plain; charset=${charset}` : 'text/plain';
  return urlOf(object, { 'response-content-type': isPlainText(object) ? type : null }, seconds);
}

/// A link that opens the object in a new tab.
export const objectLink = (object, name) => element('a', { href: viewUrl(object), ...NEW_TAB }, name);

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
