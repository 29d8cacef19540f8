// The console's entry point: sign-in, navigation, and the view that the URL names.
//
// Objects are served from the S3 port, so no uploaded page shares an origin with the credentials.

import { showBuckets } from './buckets.js';
import { $, element, report } from './dom.js';
import { showIdentities } from './identities.js';
import { showIdentity } from './identity.js';
import { showObjects } from './objects.js';
import { showManagedPolicies } from './policy-lists.js';
import { IDENTITY_VIEWS, bucketHref, currentRoute, identityHref } from './routes.js';
import { showSettings } from './settings.js';
import { signIn } from './sign-in.js';
import { link } from './signing.js';
import { showVersions } from './versions.js';

const titleOf = kind => IDENTITY_VIEWS[kind].replace(/^./, letter => letter.toUpperCase());

function breadcrumbs({ bucket, folder, view, kind, name }) {
  if (kind) return [[titleOf(kind), identityHref({ kind })], ...name ? [[name, identityHref({ kind, name })]] : []];
  const crumbs = [['Buckets', '#']];
  if (!bucket) return crumbs;
  const listing = view === 'versions' ? view : '';
  crumbs.push([bucket, bucketHref(bucket, '', listing)]);
  let prefix = '';
  for (const segment of folder.split('/').slice(0, -1)) {
    prefix += `${segment}/`;
    crumbs.push([segment || '(no name)', bucketHref(bucket, prefix, listing)]);
  }
  return crumbs;
}

function tabs({ bucket, prefix, view, kind: shown }) {
  if (!bucket) {
    const identities = Object.keys(IDENTITY_VIEWS).map(kind => [titleOf(kind), identityHref({ kind }), kind === shown]);
    return [['Buckets', '#', !shown], ...identities];
  }
  return [
    ['Objects', bucketHref(bucket, prefix), view === ''],
    ['Versions', bucketHref(bucket, prefix, 'versions'), view === 'versions'],
    ['Settings', bucketHref(bucket, '', 'settings'), view === 'settings'],
  ];
}

/// The most specific part comes first, because a browser's tab shows only the beginning.
function viewTitle({ bucket, folder, view, kind, name }) {
  if (kind) return name ? `${kind} ${name}` : titleOf(kind);
  if (!bucket) return 'Buckets';
  if (view === 'settings') return `Settings of ${bucket}`;
  return view === 'versions' ? `Versions in ${bucket}/${folder}` : `${bucket}/${folder}`;
}

function viewOf({ bucket, view, kind, name }) {
  if (kind === 'Policy') return showManagedPolicies;
  if (kind) return name ? showIdentity : showIdentities;
  if (!bucket) return showBuckets;
  if (view === 'versions') return showVersions;
  return view === 'settings' ? showSettings : showObjects;
}

function show() {
  const route = currentRoute();
  $('view-title').textContent = viewTitle(route);
  document.title = `${viewTitle(route)} · S3 · dulse`;
  const crumbs = breadcrumbs(route).flatMap(([text, href]) => [' / ', element('a', { href }, text)]);
  $('path').replaceChildren(...crumbs.slice(1));
  $('tabs').replaceChildren(...tabs(route).map(([text, href, isCurrent]) =>
    element('a', { href, ariaCurrent: isCurrent ? 'page' : null }, text)));
  viewOf(route)(route);
}

function navigate() {
  document.querySelectorAll('dialog.panel').forEach(dialog => dialog.close());
  report();
  show();
  // The link that led here is gone, and a screen reader should say where it led.
  $('view-title').focus();
}

// For scripts that drive the page.
window.link = link;

signIn(() => {
  $('files').hidden = false;
  addEventListener('refresh', show);
  addEventListener('hashchange', navigate);
  navigate();
});
