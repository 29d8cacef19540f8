// Keeps a page live: what the server renders anew replaces what is shown. Without this script
// the pages say the same, as of when they were loaded.
'use strict';

const REFRESH_MS = 2000, SILENCE_MS = 3500, LIMIT_MS = 10000;
const MASTERS = 'dulse-masters';

let heard = Date.now(), isAsking = false, isWanted = false;
/// The URL that the page shows. After a change of order or filter, nothing waits.
let shownUrl = location.href;
/// The URLs of the masters that this page, or an earlier one in this tab, has named.
let masters = [];

/// Whether somebody selects text there, or is at a link by the keyboard. How the cluster is never waits.
function isBusy(part) {
  const selection = getSelection();
  // A click is lost if its target is replaced while the mouse button is down.
  if (part.querySelector(':is(a, button, summary):active')) return true;
  const isHeld = part.querySelector('a:focus-visible') || !selection.isCollapsed && part.contains(selection.anchorNode);
  return isHeld && !['health', 'findings', 'numbers', 'server'].includes(part.id);
}

/// The control in `part` that takes the place of `old`. A count changes a link's text, and sorting its target.
function counterpart(old, part) {
  const controls = [...part.querySelectorAll(old.localName)];
  const labelOf = control => control.title || control.textContent.replace(/[↑↓]/, '').trim();
  const hasLabel = control => labelOf(control) === labelOf(old);
  const hasTarget = control => old.hasAttribute('href') && control.getAttribute('href') === old.getAttribute('href');
  return controls.find(control => hasLabel(control) && hasTarget(control)) ?? controls.find(hasLabel) ?? controls.find(hasTarget);
}

/// A control keeps the focus, although its row changes with every heartbeat.
function replace(shown, part) {
  const focused = shown.contains(document.activeElement) && document.activeElement;
  const verdictOf = section => section.querySelector('[data-verdict]')?.textContent;
  // A screen reader follows only an element that stays.
  if (verdictOf(shown) !== verdictOf(part)) document.getElementById('announcement').textContent = `Status: ${verdictOf(part)}`;
  shown.replaceWith(part);
  if (!focused) return;
  const successor = counterpart(focused, part);
  if (!successor) part.tabIndex = -1;
  (successor ?? part).focus({ preventScroll: true });
}

async function refresh() {
  isWanted = isAsking;
  if (isAsking) return;
  isAsking = true;
  try {
    const url = location.href;
    const answer = await fetch(url, { cache: 'no-store', signal: AbortSignal.timeout(LIMIT_MS) });
    const text = await answer.text();
    const page = new DOMParser().parseFromString(text, 'text/html');
    // The subject of this page is gone, and the server has a page that says so. A proxy's 404 lacks the layout.
    if (answer.status === 404 && page.getElementById('silence')) return location.reload();
    if (!answer.ok) throw new Error(text);
    document.title = page.title;
    rememberMasters(page);
    for (const part of page.querySelectorAll('[data-live]')) {
      const shown = document.getElementById(part.id);
      if (shown?.querySelector('details[open]')) part.querySelector('details')?.setAttribute('open', '');
      if (shown?.hasAttribute('tabindex')) part.tabIndex = -1;
      if (shown && shown.outerHTML !== part.outerHTML && (url !== shownUrl || !isBusy(shown))) replace(shown, part);
    }
    shownUrl = url;
    heard = Date.now();
  } catch { /* The page says when nobody answers. */ }
  isAsking = false;
  if (isWanted) refresh();
}

setInterval(() => {
  if (document.hidden) return void (heard = Date.now());
  const silence = document.getElementById('silence');
  silence.hidden = Date.now() - heard < SILENCE_MS;
  // A count of seconds would make a screen reader repeat the alert.
  const text = `No response since ${new Date(heard).toLocaleTimeString()}: this page may be out of date`;
  document.body.classList.toggle('stale', !silence.hidden);
  if (silence.firstChild?.textContent !== text) silence.replaceChildren(text, ...otherMasters());
}, 1000);

function otherMasters() {
  const others = masters.filter(url => new URL(url).host !== location.host);
  const link = url => Object.assign(document.createElement('a'), { href: url, textContent: new URL(url).host });
  return others.flatMap((url, index) => [index ? ', ' : '. Other masters: ', link(url)]);
}

function rememberMasters(page) {
  const urls = [...page.querySelectorAll('a[data-master]')].map(link => link.href);
  if (urls.length) masters = urls;
  try {
    if (urls.length) sessionStorage.setItem(MASTERS, JSON.stringify(urls));
    else masters = JSON.parse(sessionStorage.getItem(MASTERS)) ?? [];
  } catch { /* A browser that blocks cookies has no storage, and the page must refresh all the same. */ }
}

rememberMasters(document);

setInterval(() => document.hidden || refresh(), REFRESH_MS);
document.addEventListener('visibilitychange', () => document.hidden || refresh());

function go(query) {
  history.replaceState(null, '', query);
  refresh();
}

// Sorting and turning pages need no new page.
document.addEventListener('click', event => {
  const link = event.target.closest('a[href^="?"]');
  if (!link || event.ctrlKey || event.metaKey || event.shiftKey) return;
  event.preventDefault();
  go(link.getAttribute('href'));
  const filter = document.querySelector('input[name=q]');
  if (filter) filter.value = new URLSearchParams(location.search).get('q') ?? '';
});

for (const form of document.querySelectorAll('form[method=get]')) {
  const filter = () => {
    const query = new URLSearchParams(location.search);
    query.set('q', form.elements.q.value);
    query.delete('page');
    go(`?${query}`);
  };
  form.addEventListener('input', filter);
  form.addEventListener('submit', event => { event.preventDefault(); filter(); });
}
