// The console's entry point: sign-in, navigation, and the view that the URL names.
//
// Objects are served from the S3 port, so no uploaded page shares an origin with the credentials.

import { showBuckets } from './buckets.js';
import { $, element, load, report } from './dom.js';
import { showObjects } from './objects.js';
import { USERS_HREF, bucketHref, currentRoute, userHref } from './routes.js';
import { call, unless } from './s3.js';
import { showSettings } from './settings.js';
import { link, useCredentials } from './signing.js';
import { showUser } from './user.js';
import { showUsers } from './users.js';
import { showVersions } from './versions.js';

const STORAGE_KEY = 'dulse';
const FIELDS = ['address', 'access', 'secret', 'token'].map(name => $('enter').elements[name]);

function breadcrumbs({ bucket, folder, view, user }) {
  if (view === 'users') return [['Users', USERS_HREF], ...user ? [[user, userHref(user)]] : []];
  const crumbs = [['Buckets', '#']];
  if (!bucket) return crumbs;
  const listing = view === 'versions' ? view : '';
  crumbs.push([bucket, bucketHref(bucket, '', listing)]);
  let prefix = '';
  for (const name of folder.split('/').slice(0, -1)) {
    prefix += `${name}/`;
    crumbs.push([name || '(no name)', bucketHref(bucket, prefix, listing)]);
  }
  return crumbs;
}

function tabs({ bucket, prefix, view }) {
  if (!bucket) return [['Buckets', '#', view !== 'users'], ['Users', USERS_HREF, view === 'users']];
  return [
    ['Objects', bucketHref(bucket, prefix), view === ''],
    ['Versions', bucketHref(bucket, prefix, 'versions'), view === 'versions'],
    ['Settings', bucketHref(bucket, '', 'settings'), view === 'settings'],
  ];
}

function viewOf({ bucket, view, user }) {
  if (view === 'users') return user ? showUser : showUsers;
  if (!bucket) return showBuckets;
  if (view === 'versions') return showVersions;
  return view === 'settings' ? showSettings : showObjects;
}

function show() {
  const route = currentRoute();
  const crumbs = breadcrumbs(route).flatMap(([text, href]) => [' / ', element('a', { href }, text)]);
  $('path').replaceChildren(...crumbs.slice(1));
  $('tabs').replaceChildren(...tabs(route).map(([text, href, isCurrent]) =>
    element('a', { href, ariaCurrent: isCurrent ? 'page' : null }, text)));
  viewOf(route)(route);
}

async function verify([address, access, secret, token]) {
  const url = address.includes('://') ? address : `${location.protocol}//${address}`;
  if (!URL.canParse(url)) throw new Error('The endpoint must be HOST:PORT or a URL.');
  useCredentials({ endpoint: new URL(url), access, secret, token });
  // A key that may not list buckets is still a valid key.
  await unless('AccessDenied', call('GET', ''));
}

async function signIn(values) {
  try {
    await verify(values);
  } catch (error) {
    values.forEach((value, index) => { FIELDS[index].value = value; });
    $('enter').hidden = false;
    throw error;
  }
  sessionStorage.setItem(STORAGE_KEY, JSON.stringify(values));
  $('enter').reset();
  $('enter').hidden = true;
  $('files').hidden = false;
  $('identity').textContent = values[1];
  addEventListener('refresh', show);
  addEventListener('hashchange', navigate);
  show();
}

function navigate() {
  report();
  show();
}

$('enter').addEventListener('submit', event => {
  event.preventDefault();
  load($('note'), () => signIn(FIELDS.map(field => field.value.trim())));
});
$('leave').addEventListener('click', () => {
  sessionStorage.removeItem(STORAGE_KEY);
  location.reload();
});

// For scripts that drive the page.
window.link = link;

FIELDS[0].value = `${location.hostname}:${$('enter').dataset.port}`;
const stored = sessionStorage.getItem(STORAGE_KEY);
if (stored) load($('note'), () => signIn(JSON.parse(stored)));
else $('enter').hidden = false;
