// Makes an earlier version the current one, with its metadata, tags and encryption. No version is deleted.

import { LONG_TIMEOUT_MS, call, headObject, pathOf, tagsOf } from './s3.js';
import { encodePath, uriEncode } from './signing.js';
import { node, serialize, textOf } from './xml.js';

/// The limits of CopyObject and of a multipart upload.
const MAX_COPY_BYTES = 5 * 2 ** 30;
const MAX_PARTS = 10_000;
const PART_BYTES = 512 * 2 ** 20;

/// A copy does not inherit these from its source.
const UNCOPIED_HEADERS = [
  'x-amz-server-side-encryption',
  'x-amz-server-side-encryption-aws-kms-key-id',
  'x-amz-website-redirect-location',
];
const CONTENT_HEADERS = [
  'cache-control', 'content-disposition', 'content-encoding', 'content-language', 'content-type', 'expires',
];

const sourceOf = version => `${encodePath(pathOf(version))}?versionId=${uriEncode(version.versionId)}`;
const pick = (headers, isWanted) => Object.fromEntries([...headers].filter(([name]) => isWanted(name)));

/// `conditions` are the headers of a conditional write.
export async function restoreVersion(version, progress, conditions = {}) {
  if (version.size > MAX_COPY_BYTES) {
    await copyInParts(version, Math.max(PART_BYTES, Math.ceil(version.size / MAX_PARTS)), progress, conditions);
    return;
  }
  const uncopied = pick(await headObject(version), name => UNCOPIED_HEADERS.includes(name));
  const query = { ...uncopied, 'x-amz-copy-source': sourceOf(version) };
  await call('PUT', pathOf(version), query, { headers: conditions, timeoutMs: LONG_TIMEOUT_MS });
}

async function taggingOf(version) {
  const pairs = await tagsOf(version);
  return pairs.map(pair => pair.map(uriEncode).join('=')).join('&');
}

/// A multipart upload inherits nothing from the source of its parts.
async function createUpload(version) {
  const source = await headObject(version);
  const query = {
    uploads: '',
    ...pick(source, name => UNCOPIED_HEADERS.includes(name) || name.startsWith('x-amz-meta-')),
    'x-amz-tagging': source.has('x-amz-tagging-count') ? await taggingOf(version) : null,
  };
  const headers = pick(source, name => CONTENT_HEADERS.includes(name));
  return textOf(await call('POST', pathOf(version), query, { headers }), 'UploadId');
}

export async function copyInParts(version, partBytes, progress, conditions = {}) {
  const path = pathOf(version);
  const uploadId = await createUpload(version);
  try {
    const parts = node('CompleteMultipartUpload');
    for (let start = 0, partNumber = 1; start < version.size; start += partBytes, partNumber++) {
      progress(`${Math.floor(100 * start / version.size)} %`);
      const range = `bytes=${start}-${Math.min(start + partBytes, version.size) - 1}`;
      const query = { uploadId, partNumber, 'x-amz-copy-source': sourceOf(version), 'x-amz-copy-source-range': range };
      const result = await call('PUT', path, query, { timeoutMs: LONG_TIMEOUT_MS });
      parts.append(node('Part', node('PartNumber', partNumber), node('ETag', textOf(result, 'ETag'))));
    }
    await call('POST', path, { uploadId }, { body: serialize(parts), headers: conditions, timeoutMs: LONG_TIMEOUT_MS });
  } catch (error) {
    await call('DELETE', path, { uploadId }).catch(() => {
      error.message += ' An incomplete multipart upload remains. A lifecycle rule can remove it.';
    });
    throw error;
  }
}
