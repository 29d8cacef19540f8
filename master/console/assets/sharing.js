// Presigned URLs with a chosen lifetime. One that SigV4 or the credentials would cut short is refused.

import { count, dateOf, element, onSubmit, openDialog, say, statusLine } from './dom.js';
import { charsetOf, viewUrl } from './downloads.js';
import { listKeys } from './iam.js';
import { checkPath, headObject, isDenied, pathOf, send } from './s3.js';
import { accessKey, serverNow, session } from './signing.js';

/// In seconds, from the largest to the smallest.
const UNITS = { day: 86_400, hour: 3600, minute: 60 };
/// The limit of SigV4.
const MAX_SECS = 7 * UNITS.day;
const DEFAULT_SECS = UNITS.day;
/// Browsers open six connections to a host, and a request's timeout runs while it waits for one.
const CONCURRENT_CHECKS = 6;

/// When the credentials expire, in milliseconds. Infinity if they do not, or if that is unknown.
async function credentialsExpiry() {
  const { parent = accessKey(), expires_ms: sessionEnd = Infinity } = session() ?? {};
  // Many keys may not list themselves, so no URL is ever promised to last.
  const keys = await listKeys().catch(() => []);
  const expires = keys.find(key => key.id === parent)?.expires;
  return Math.min(sessionEnd, expires ? Date.parse(expires) : Infinity);
}

const secondsUntil = ms => (ms - serverNow()) / 1000;

function lifetimeFields(seconds) {
  const unit = Object.keys(UNITS).find(name => UNITS[name] <= seconds) ?? 'minute';
  const value = Math.max(Math.floor(seconds / UNITS[unit]), 1);
  const options = Object.keys(UNITS).reverse().map(name => new Option(`${name}s`, name, false, name === unit));
  return [
    element('label', {}, 'Valid for', element('input', { name: 'amount', type: 'number', min: 1, value })),
    element('label', { className: 'narrow' }, 'Unit', element('select', { name: 'unit' }, ...options)),
  ];
}

function chosenSeconds({ amount, unit }, expiry) {
  const number = amount.valueAsNumber;
  if (!Number.isInteger(number) || number < 1) throw new Error('The lifetime must be a whole number, at least 1.');
  const seconds = number * UNITS[unit.value];
  if (seconds > MAX_SECS) throw new Error('A presigned URL can be valid for at most 7 days.');
  if (seconds > secondsUntil(expiry)) {
    throw new Error(`The URL would end with your credentials, on ${dateOf(expiry)}. Choose a shorter lifetime.`);
  }
  return seconds;
}

function describeEnd(seconds) {
  const end = new Date(serverNow() + 1000 * seconds);
  const time = element('time', { dateTime: end.toISOString() }, dateOf(end));
  const earlier = ' at the latest. Access ends earlier if your key expires, is deleted or loses the permission.';
  return element('p', {}, 'Valid until ', time, earlier);
}

/// Only pages of https and localhost may use the clipboard, and the user may forbid it.
async function copy(field) {
  field.select();
  try {
    await navigator.clipboard.writeText(field.value);
    return 'Copied to the clipboard.';
  } catch {
    return 'Copy the selected text.';
  }
}

/// A refused HEAD has no body, so only a GET tells a deleted key from a missing permission.
async function causeOf(error, object) {
  if (!isDenied(error)) return error;
  const query = { versionId: object.versionId };
  return send('GET', pathOf(object), query, { headers: { Range: 'bytes=0-0' } }).then(() => error, cause => cause);
}

/// A URL is signed in this tab, so only a request shows whether it works. Returns the charsets.
async function checkReadable(objects) {
  const check = object => headObject(object).then(headers => charsetOf(object, headers), async error => {
    throw new Error(`Cannot share ${object.key}. ${(await causeOf(error, object)).message}`);
  });
  const charsets = [];
  for (let start = 0; start < objects.length; start += CONCURRENT_CHECKS) {
    charsets.push(...await Promise.all(objects.slice(start, start + CONCURRENT_CHECKS).map(check)));
  }
  return charsets;
}

/// Asks for a lifetime, and then shows and copies the URLs, one per line.
export async function share(objects) {
  if (objects.some(object => object.isFolder)) throw new Error('A folder cannot be shared. Select only objects.');
  objects.map(pathOf).forEach(checkPath);
  const expiry = await credentialsExpiry();
  const limit = secondsUntil(expiry) < MAX_SECS ? `Your credentials expire on ${dateOf(expiry)}.` : 'At most 7 days.';
  const fields = lifetimeFields(Math.min(DEFAULT_SECS, secondsUntil(expiry)));
  const submit = element('button', { className: 'primary' }, objects.length === 1 ? 'Copy URL' : 'Copy URLs');
  const form = element('form', { className: 'fields', noValidate: true }, ...fields, submit);
  const result = element('div', {});
  const status = statusLine();
  const title = `Share ${objects.length === 1 ? objects[0].key : count(objects.length, 'object')}`;
  const hint = element('p', { className: 'faint' }, `Anyone with a presigned URL can download its object. ${limit}`);
  openDialog('sharing', title, hint, form, result, status);
  // URLs are never shown beside a lifetime that is not theirs.
  form.addEventListener('input', () => {
    result.replaceChildren();
    say(status, '');
  });
  onSubmit(form, async () => {
    result.replaceChildren();
    const charsets = await checkReadable(objects);
    const seconds = chosenSeconds(form.elements, expiry);
    const end = describeEnd(seconds);
    const value = objects.map((object, index) => viewUrl(object, seconds, charsets[index])).join('\n');
    const urls = element('textarea', { value, rows: 5, readOnly: true, ariaLabel: 'Presigned URLs' });
    result.append(urls, end);
    return copy(urls);
  });
}
