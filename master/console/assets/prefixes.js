// Prefixes as people type them into a setting. The bucket's objects tell what was meant, and what a setting covers.

import { count } from './dom.js';
import { tidyPrefix } from './policies.js';
import { listObjects, unless } from './s3.js';

/// The first page of the objects under a prefix, or null if the key may not list them.
const firstPage = (bucket, prefix, query) => unless('AccessDenied', listObjects(bucket, { prefix, ...query }));

/// Null if that is unknown.
async function hasObjects(bucket, prefix) {
  const page = await firstPage(bucket, prefix, { 'max-keys': 1 });
  return page && page.objects.length > 0;
}

/// Refuses a pattern, and a path that begins with the bucket, unless keys do begin with that text.
export async function checkPrefix(bucket, prefix) {
  const withinBucket = prefix.startsWith(`${bucket}/`) ? prefix.slice(bucket.length + 1) : null;
  if (!prefix.includes('*') && withinBucket === null) return;
  if (await hasObjects(bucket, prefix)) return;
  if (prefix.includes('*')) {
    throw new Error(`No key begins with ${prefix}. A prefix is the start of a key, such as photos/, and has no wildcards.`);
  }
  if (await hasObjects(bucket, withinBucket)) {
    const remedy = withinBucket ? `use ${withinBucket}` : 'leave it empty for all objects';
    throw new Error(`No key begins with ${prefix}. A prefix does not include the bucket's name: ${remedy}.`);
  }
}

/// The start of keys that `typed` stands for. It is taken literally if keys begin with it.
export async function resolvePrefix(bucket, typed) {
  const prefix = tidyPrefix(typed, bucket);
  if (prefix !== typed && await hasObjects(bucket, typed)) return typed;
  await checkPrefix(bucket, prefix);
  return prefix;
}

/// A sentence that says how many objects are under a prefix now.
export async function describeCoverage(bucket, prefix) {
  const page = await firstPage(bucket, prefix).catch(() => null);
  const subject = prefix ? `The prefix ${prefix}` : 'The bucket';
  if (!page) return 'The objects that it covers could not be counted.';
  if (!page.objects.length) return `${subject} has no objects yet.`;
  return `${subject} has ${page.next ? 'more than ' : ''}${count(page.objects.length, 'object')}.`;
}
