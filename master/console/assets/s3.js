// Requests to the S3 endpoint. Each is a presigned URL, so the server alone decides what the key may do.

import { endpoint, link, noteServerTime, session } from './signing.js';
import { parseXml, textOf } from './xml.js';

const TIMEOUT_MS = 20_000;
/// For copies and batch deletions, whose duration depends on their size.
export const LONG_TIMEOUT_MS = 3_600_000;

export const MESSAGES = {
  InvalidAccessKeyId: 'The access key does not exist, is inactive or has expired.',
  SignatureDoesNotMatch: 'The secret key is incorrect.',
  ExpiredToken: 'The session has expired. Sign in again.',
  BucketNotEmpty: 'The bucket is not empty. Delete its objects and all their versions first.',
  RequestTimeTooSkewed: 'The clocks of this computer and the server differ too much. Synchronize them.',
  InvalidBucketName: 'A bucket name must be 3 to 63 lowercase letters, digits, dots or hyphens.',
};

const REVOKED = 'The session was revoked, or its credentials are wrong. Sign in again.';

const sentence = text => text.charAt(0).toUpperCase() + text.slice(1) + (text.endsWith('.') ? '' : '.');

/// A denial reads `CALLER may not ACTION on ARN: CAUSE`. That of a listing may end with the prefixes that are allowed.
function parseDenial(detail) {
  const text = detail.replace(/^access denied[:.]?\s*/i, '') || 'this key does not have the permission';
  const [, denial = text, list = '[]'] = text.match(/^(\S.*? may not s3:List.*?)\. It may list the prefixes (\[".*"\])$/s) ?? [];
  const [, subject = '', resource = '', cause = denial] = denial.match(/^(.*?)( on arn:aws:s3:::.*: )(.*)$/s) ?? [];
  return { subject, resource, cause: withQuotes(cause), prefixes: parsePrefixes(list) };
}

function parsePrefixes(list) {
  try {
    return JSON.parse(list);
  } catch {
    return [];
  }
}

export class S3Error extends Error {
  /// `xml` contains Code and Message. The response to a HEAD request has only a status.
  constructor(xml, status) {
    const code = textOf(xml, 'Code') || (status === 403 ? 'AccessDenied' : '');
    const detail = textOf(xml, 'Message');
    if (code === 'AccessDenied') {
      const { subject, resource, cause, prefixes } = parseDenial(detail);
      super(sentence(`access denied: ${subject}${resource}${cause}`));
      // Without the object's name, so that the denials of many objects can be shown as one.
      this.generalMessage = sentence(`access denied: ${subject}${resource && ': '}${cause}`);
      this.listablePrefixes = prefixes;
    } else {
      super(MESSAGES[code] ?? sentence(withQuotes(detail) || code || `the request failed with HTTP status ${status}`));
    }
    this.code = code;
    this.status = status;
  }
}

/// The error of a signed request. If the session is over, the sign-in form hears of it.
export function failure(text, status) {
  const error = new S3Error(parseXml(text), status);
  if (session() && ['ExpiredToken', 'InvalidToken', 'InvalidAccessKeyId'].includes(error.code)) {
    if (error.code !== 'ExpiredToken') error.message = REVOKED;
    dispatchEvent(new CustomEvent('session-ended', { detail: error.message }));
  }
  return error;
}

export const isDenied = error => error.code === 'AccessDenied';

export function checkPath(path) {
  if (/(^|\/)\.\.?(\/|$)/.test(path)) {
    throw new Error(`Cannot access ${path}: browsers remove . and .. from paths. Use an S3 client.`);
  }
}

export const pathOf = ({ bucket, key }) => `${bucket}/${key}`;

function throwUnreachable() {
  throw new Error(`Cannot reach the S3 endpoint ${endpoint().host}.`);
}

/// A successful response, whose body is still to be read. The timeout and `signal` also end that.
export async function request(method, path, query, { body, headers, signal, timeoutMs = TIMEOUT_MS } = {}) {
  checkPath(path);
  const timeout = AbortSignal.timeout(timeoutMs);
  const options = { method, body, headers, signal: signal ? AbortSignal.any([signal, timeout]) : timeout };
  const response = await fetch(link(method, path, query), { ...options, cache: 'no-store' }).catch(throwUnreachable);
  noteServerTime(response.headers.get('date'));
  if (!response.ok) throw failure(await response.text().catch(throwUnreachable), response.status);
  return response;
}

/// The headers and the body, as a Blob, of a successful response.
export async function send(...parameters) {
  const response = await request(...parameters);
  return { headers: response.headers, blob: await response.blob().catch(throwUnreachable) };
}

/// The root element of a response from `send`, or null if it has no body.
export async function xmlOf({ blob }) {
  if (!blob.size) return null;
  const xml = parseXml(await blob.text());
  if (!xml) throw new Error(`${endpoint().host} did not return an S3 response. Check the endpoint.`);
  // A copy can fail after its status was sent.
  if (xml.localName === 'Error') throw new S3Error(xml, 200);
  return xml;
}

export const call = async (...parameters) => xmlOf(await send(...parameters));

/// The result of a request, or null if it fails with the error code that means "not configured".
export async function unless(code, result) {
  try {
    return await result;
  } catch (error) {
    if (error.code === code) return null;
    throw error;
  }
}

/// The headers of an object or a version.
export async function headObject(object, query = {}) {
  try {
    return (await send('HEAD', pathOf(object), { versionId: object.versionId, ...query })).headers;
  } catch (error) {
    if (error.status === 404) throw new Error('The object no longer exists.');
    if (error.status !== 400) throw error;
    throw new Error('Cannot read this object. If it is encrypted with a customer-provided key, use an S3 client.');
  }
}

/// The tags of an object or a version, as [key, value].
export async function tagsOf(object) {
  const xml = await call('GET', pathOf(object), { tagging: '', versionId: object.versionId });
  return [...xml.querySelectorAll('Tag')].map(tag => [textOf(tag, 'Key'), textOf(tag, 'Value')]);
}

/// The `Bucket` elements of ListBuckets, or null if the key may not list buckets.
export async function listBuckets() {
  const xml = await unless('AccessDenied', call('GET', ''));
  return xml && [...xml.querySelectorAll('Bucket')];
}

// Listings are URL-encoded, because a key may contain characters that XML cannot.
const nameOf = (entry, selector) => decodeURIComponent(textOf(entry, selector));
const foldersOf = xml => [...xml.querySelectorAll('CommonPrefixes')].map(entry => nameOf(entry, 'Prefix'));

function objectOf(bucket, entry) {
  return {
    bucket,
    key: nameOf(entry, 'Key'),
    size: +textOf(entry, 'Size'),
    modified: textOf(entry, 'LastModified'),
    etag: textOf(entry, 'ETag'),
  };
}

/// One page. `next` has the parameters to add for the following page, or is null.
export async function listObjects(bucket, query) {
  const xml = await call('GET', bucket, { 'list-type': 2, 'encoding-type': 'url', ...query });
  const token = textOf(xml, 'NextContinuationToken');
  return {
    folders: foldersOf(xml),
    objects: [...xml.querySelectorAll('Contents')].map(entry => objectOf(bucket, entry)),
    next: token ? { 'continuation-token': token } : null,
  };
}

const compare = (a, b) => (a > b) - (a < b);

/// A response lists versions and delete markers separately. Within one second, version IDs give the order.
function byKeyThenNewest(a, b) {
  return compare(a.key, b.key) || b.isLatest - a.isLatest || compare(b.modified, a.modified)
    || compare(a.versionId, b.versionId);
}

/// One page, like `listObjects`.
export async function listVersions(bucket, query) {
  const xml = await call('GET', bucket, { versions: '', 'encoding-type': 'url', ...query });
  const versions = [...xml.querySelectorAll('Version, DeleteMarker')].map(entry => ({
    ...objectOf(bucket, entry),
    versionId: textOf(entry, 'VersionId'),
    isLatest: textOf(entry, 'IsLatest') === 'true',
    isMarker: entry.localName === 'DeleteMarker',
  }));
  const next = {
    'key-marker': nameOf(xml, 'NextKeyMarker'),
    'version-id-marker': textOf(xml, 'NextVersionIdMarker') || null,
  };
  return {
    folders: foldersOf(xml),
    versions: versions.sort(byKeyThenNewest),
    next: textOf(xml, 'IsTruncated') === 'true' ? next : null,
  };
}

/// Enabled, Suspended, or empty for a bucket that was never versioned.
export const versioningOf = async bucket => textOf(await call('GET', bucket, { versioning: '' }), 'Status');
