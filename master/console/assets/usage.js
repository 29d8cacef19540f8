// A bucket's usage and quota.

import { count, element, faint, loadCard, onSubmit } from './dom.js';
import { call } from './s3.js';
import { node, serialize, setText, textOf } from './xml.js';

/// From this share of a quota on, its meter warns.
const WARNING_SHARE = 0.9;

/// A limit that is not set is null. Without `isExact` the bucket is still being counted, and has no counts.
export async function readUsage(bucket) {
  const xml = await call('GET', bucket, { usage: '' });
  const number = name => textOf(xml, name) === '' ? null : +textOf(xml, name);
  return {
    isExact: textOf(xml, 'Exact') === 'true',
    size: number('Bytes'),
    objects: number('Objects'),
    versions: number('Versions'),
    maxBytes: number('MaxBytes'),
    maxVersions: number('MaxVersions'),
  };
}

function quotaLine(used, limit, limitText) {
  if (used === null) return element('div', {}, `Limit: ${limitText}`);
  const share = limit ? used / limit : 1;
  const meter = element('meter', { value: share, high: WARNING_SHARE, ariaLabel: `Used of ${limitText}` });
  return element('div', { className: share >= 1 ? 'bad' : '' }, meter, ` ${Math.floor(100 * share)} % of ${limitText}`);
}

const sizeQuota = ({ size, maxBytes }) => maxBytes === null ? '' : quotaLine(size, maxBytes, bytes(maxBytes));

function versionQuota({ versions, maxVersions }) {
  return maxVersions === null ? '' : quotaLine(versions, maxVersions, count(maxVersions, 'version'));
}

export function usageSummary({ isExact, size, objects, versions }) {
  if (!isExact) return faint('Counting…');
  const noncurrent = versions > objects ? ` (${count(versions, 'version')})` : '';
  return `${bytes(size)} in ${count(objects, 'object')}${noncurrent}`;
}

export const quotaSummary = usage => element('div', {}, sizeQuota(usage), versionQuota(usage));

function tiles(usage) {
  const tile = (label, value, format, quota = '') =>
    element('div', {}, element('b', {}, usage.isExact ? format(value) : 'Counting…'), faint(label), quota);
  const plain = number => number.toLocaleString('en');
  return [
    tile('Size of all versions', usage.size, bytes, sizeQuota(usage)),
    tile('Current objects', usage.objects, plain),
    tile('Versions', usage.versions, plain, versionQuota(usage)),
  ];
}

function fillQuota({ size, unit, versions }, { maxBytes, maxVersions }) {
  // The largest unit that shows the limit exactly, so that saving the form does not round it.
  if (maxBytes) unit.value = [...unit.options].findLast(option => maxBytes % option.value === 0).value;
  size.value = maxBytes === null ? '' : maxBytes / unit.value;
  versions.value = maxVersions ?? '';
}

function quotaOf({ size, unit, versions }) {
  const quota = node('Quota');
  const integer = (field, factor) => field.value && BigInt(Math.round(field.value * factor)).toString();
  setText(quota, ['MaxBytes'], integer(size, unit.value));
  setText(quota, ['MaxVersions'], integer(versions, 1));
  return quota;
}

export function showQuota(card, bucket) {
  const form = card.querySelector('form');
  const fill = async () => {
    const usage = await readUsage(bucket);
    card.querySelector('.numbers').replaceChildren(...tiles(usage));
    fillQuota(form.elements, usage);
  };
  onSubmit(form, async () => {
    const quota = quotaOf(form.elements);
    if (quota.children.length) await call('PUT', bucket, { quota: '' }, { body: serialize(quota) });
    else await call('DELETE', bucket, { quota: '' });
    await fill();
    return quota.children.length ? 'Quota saved.' : 'The bucket has no quota.';
  });
  loadCard(card, fill);
}
