// The details of an object or a version. What the key may not read is shown as unknown, never as absent.

import { publicUrlOf } from './access.js';
import { count, dateOf, element, faint, load, statusLine } from './dom.js';
import { call, pathOf, tagsOf } from './s3.js';
import { textOf } from './xml.js';

const METADATA_PREFIX = 'x-amz-meta-';
const CHECKSUMS = ['CRC32', 'CRC32C', 'CRC64NVME', 'SHA1', 'SHA256'];
/// Shown only if the object has them.
const OPTIONAL_HEADERS = {
  'content-encoding': 'Content encoding',
  'content-disposition': 'Content disposition',
  'content-language': 'Content language',
  'cache-control': 'Cache control',
  expires: 'Cache expiry',
  'x-amz-website-redirect-location': 'Redirect location',
  'x-amz-mp-parts-count': 'Parts',
  'x-amz-replication-status': 'Replication',
};
/// The errors for a version without a retention period, and for a bucket without object lock.
const NOT_LOCKED = ['NoSuchObjectLockConfiguration', 'InvalidRequest'];

const code = text => element('code', {}, text);
const none = () => faint('None');
const unknown = error => element('span', { className: 'warn' }, `Unknown. ${error.message}`);
const sizeOf = size => size < 1024 ? count(size, 'byte') : `${bytes(size)} (${count(size, 'byte')})`;

/// Browsers give each byte of a header as one character.
function fromUtf8(byteText) {
  return new TextDecoder('utf-8', { fatal: true }).decode(Uint8Array.from(byteText, byte => byte.charCodeAt(0)));
}

/// Metadata that is not ASCII arrives as RFC 2047's encoded words. A value that cannot be decoded stays as it is.
function decoded(value) {
  const words = value.split(' ').map(word => word.match(/^=\?UTF-8\?B\?([^?]*)\?=$/)?.[1]);
  try {
    return fromUtf8(words.every(Boolean) ? words.map(word => atob(word)).join('') : value);
  } catch {
    return value;
  }
}

function encryptionOf(headers) {
  const algorithm = headers.get('x-amz-server-side-encryption');
  const key = headers.get('x-amz-server-side-encryption-aws-kms-key-id');
  if (!algorithm) return none();
  if (algorithm === 'AES256') return 'SSE-S3 (AES256)';
  return `SSE-KMS (${algorithm})${key ? `, master key ${key}` : ''}`;
}

/// A composite checksum is that of the parts' checksums, so no tool computes it from the file.
function checksumsOf(headers) {
  const kind = headers.get('x-amz-checksum-type') === 'COMPOSITE' ? ', composite' : '';
  const present = CHECKSUMS.filter(name => headers.has(`x-amz-checksum-${name}`));
  const rows = present.map(name => [`Checksum (${name}${kind})`, code(headers.get(`x-amz-checksum-${name}`))]);
  return rows.length ? rows : [['Checksum', none()]];
}

function propertiesOf(headers) {
  const version = headers.get('x-amz-version-id');
  const expiration = headers.get('x-amz-expiration')?.match(/expiry-date="([^"]+)"/)?.[1];
  const optional = Object.entries(OPTIONAL_HEADERS).filter(([name]) => headers.has(name));
  return [
    ['Size', sizeOf(+headers.get('content-length'))],
    ['Content type', decoded(headers.get('content-type') ?? '')],
    ['Last modified', dateOf(headers.get('last-modified'))],
    ...expiration ? [['Lifecycle expiration', dateOf(expiration)]] : [],
    ['ETag', code(headers.get('etag'))],
    ['Version ID', version ? code(version) : none()],
    ['Encryption', encryptionOf(headers)],
    ...checksumsOf(headers),
    ...optional.map(([name, label]) => [label, decoded(headers.get(name))]),
  ];
}

/// For an object whose headers cannot be read.
function listedProperties({ size, modified, etag, versionId }, error) {
  return [
    ['Size', sizeOf(size)],
    ['Last modified', dateOf(modified)],
    ['ETag', code(etag)],
    ...versionId ? [['Version ID', code(versionId)]] : [],
    ['Other properties', unknown(error)],
  ];
}

function metadataOf(headers) {
  const entries = [...headers].filter(([name]) => name.startsWith(METADATA_PREFIX));
  return entries.map(([name, value]) => [name.slice(METADATA_PREFIX.length), decoded(value)]);
}

/// The object's headers would not do: they omit a lock that the key may not read.
async function readLock(object, setting, describe) {
  try {
    return describe(await call('GET', pathOf(object), { [setting]: '', versionId: object.versionId }));
  } catch (error) {
    return NOT_LOCKED.includes(error.code) ? none() : unknown(error);
  }
}

const describeRetention = xml => `${textOf(xml, 'Mode')} until ${dateOf(textOf(xml, 'RetainUntilDate'))}`;
const describeLegalHold = xml => textOf(xml, 'Status') === 'ON' ? 'On' : none();

/// Rows are [name, value].
function listOf(rows) {
  if (!rows.length) return none();
  return element('dl', {}, ...rows.flatMap(([name, value]) => [element('dt', {}, name), element('dd', {}, value)]));
}

async function readSections(object, head) {
  const [properties, metadata, tags, retention, legalHold, publicUrl] = await Promise.all([
    head.then(propertiesOf, error => listedProperties(object, error)),
    head.then(headers => listOf(metadataOf(headers)), unknown),
    tagsOf(object).then(listOf, unknown),
    readLock(object, 'retention', describeRetention),
    readLock(object, 'legal-hold', describeLegalHold),
    object.versionId ? null : publicUrlOf(object).then(url => url && code(url), unknown),
  ]);
  return [
    ['Properties', listOf([...properties, ...publicUrl ? [['Public URL', publicUrl]] : []])],
    ['User metadata', metadata],
    ['Tags', tags],
    ['Object lock', listOf([['Retention', retention], ['Legal hold', legalHold]])],
  ];
}

/// `head` is the promise of the object's headers.
export function detailsOf(object, head) {
  const status = statusLine();
  load(status, async () => {
    const sections = await readSections(object, head);
    status.before(...sections.map(([title, content]) => element('section', {}, element('h3', {}, title), content)));
  });
  return element('div', { className: 'object-details' }, status);
}
