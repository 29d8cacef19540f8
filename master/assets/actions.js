// The dialog of an administrative action: credentials, a preview, a confirmation, and progress.
// Requests are signed, so the secret never leaves this tab. Text from the server is only ever set as text.
//
// Single sign-on is left to the S3 console, so that these pages need not be allowed to reach other origins.

import { ACTIONS_STORAGE_KEY as STORED, forgetCredentials, holderOf, sessionOf, storedCredentials } from './session.js';
import { hmac, sha256, utf8 } from './sha256.js';

const POLL_MS = 1000, INTERRUPTED = 'dulse-action';
const CONTINUES = 'The work continues, but a balance starts no further round.';

const dialog = document.getElementById('action');
const form = dialog.querySelector('form');
const part = name => document.getElementById(`action-${name}`);
const buttonTitled = title => [...document.querySelectorAll('button[data-action]')].find(button => button.title === title);
const base64 = bytes => btoa(String.fromCharCode(...bytes));
const adminKey = secret => [...sha256(utf8(`dulse-admin:${secret}`))];

/// The button's data, and the preview once there is one. A response counts only while its attempt is this one.
let attempt = null;

/// The console's credentials stay good for S3 if they are refused here.
let isConsoleRefused = false;

/// Those that were entered here, or else those of the console.
function credentials() {
  const entered = JSON.parse(sessionStorage.getItem(STORED)), shared = storedCredentials();
  if (entered || !shared || isConsoleRefused) return entered;
  const session = sessionOf(shared);
  const token = session && shared.token;
  return { access: shared.access, key: adminKey(shared.secret), token, session, holder: holderOf(shared) };
}

function signIn() {
  const { method, access, secret, token } = form.elements;
  const [name, password] = method.value === 'token' ? ['', token.value] : [access.value, secret.value];
  sessionStorage.setItem(STORED, JSON.stringify({ access: name.trim(), key: adminKey(password.trim()) }));
  secret.value = token.value = '';
}

/// Stops using credentials that the master has refused, and returns what to say.
function giveUp({ holder, session }, error) {
  if (!holder) {
    sessionStorage.removeItem(STORED);
    return error;
  }
  isConsoleRefused = true;
  if (session?.expires_ms <= Date.now()) return 'The session has expired. Sign in again.';
  return `The master refused ${holder}, who must be allowed admin:ManageCluster: ${error}`;
}

/// Whether the master takes this action from the user who runs it, without credentials.
const isOwners = () => attempt.target.isOwner !== undefined;
const maySend = () => isOwners() || Boolean(credentials());

function signatureHeaders({ access, key, token }, body) {
  const now = Math.floor(Date.now() / 1000);
  const signature = base64(hmac(Uint8Array.from(key), `${now}\n${base64(sha256(utf8(body)))}`));
  const headers = { 'X-Dulse-Signature': `${now}:${signature}:${encodeURIComponent(access)}` };
  if (token) headers['X-Dulse-Session-Token'] = token;
  return headers;
}

async function send(request) {
  const { target } = attempt, used = isOwners() ? null : credentials(), body = JSON.stringify(request);
  const headers = { 'Content-Type': 'application/json', ...(used && signatureHeaders(used, body)) };
  const response = await fetch(new URL('actions', import.meta.url), { method: 'POST', headers, body });
  if (response.ok) return response.json();
  // A proxy's error is not JSON.
  const { error } = await response.json().catch(() => ({ error: `status ${response.status}` }));
  if (response.status === 403) delete target.isOwner;
  const message = response.status === 403 && used ? giveUp(used, error) : error;
  throw Object.assign(new Error(message), { status: response.status, isFinal: response.status < 500 });
}

function chosenAction({ action, server, volume, fid }) {
  const { minutes, percent, code } = form.elements;
  const options = {
    maintenance: { secs: minutes.valueAsNumber * 60 },
    vacuum: { garbage_threshold: percent.valueAsNumber / 100 },
    encode: { code: code.value.trim() || null },
  };
  return { do: action, server, fid, volume: volume && Number(volume), ...options[action] };
}

/// The browser does not validate the fields of a disabled group.
function offer(group, isOffered) {
  group.hidden = group.disabled = !isOffered;
}

/// Every other part of a message is a command between backticks.
function asTextOrCommand(text, index) {
  return index % 2 ? Object.assign(document.createElement('code'), { textContent: text }) : withSpacedSizes(text);
}

/// `stage` is `input`, `refused`, `waiting`, `preview`, `needless`, `running`, `done` or `failed`.
function show(stage, message = '') {
  const hasStarted = ['running', 'done', 'failed'].includes(stage);
  dialog.dataset.stage = stage;
  offer(part('credentials'), !maySend() && !hasStarted);
  for (const text of form.querySelectorAll('[data-about]')) text.hidden = text.dataset.about !== attempt.target.action;
  for (const group of form.querySelectorAll('[data-method]')) {
    offer(group, group.dataset.method === form.elements.method.value);
  }
  for (const group of form.querySelectorAll('[data-for]')) {
    offer(group, group.dataset.for === attempt.target.action && !hasStarted);
  }
  offer(part('loss'), stage === 'preview' && Boolean(attempt.preview.loss));
  form.elements.accept.checked = false;
  part('message').replaceChildren(...message.split('`').map(asTextOrCommand));
  part('message').className = { refused: 'bad', failed: 'bad', done: 'good' }[stage] ?? '';
  part('progress').hidden = stage !== 'running';
  part('holder').textContent = credentials()?.holder ? `Signed in as ${credentials().holder}` : '';
  part('sign-out').hidden = !credentials() || hasStarted;
  part('close').textContent = hasStarted || stage === 'needless' ? 'Close' : 'Cancel';
  part('next').textContent = stage === 'preview' ? 'Confirm' : 'Preview';
  part('next').hidden = hasStarted;
  // Not `disabled`, which would take the focus away.
  part('next').ariaDisabled = String(stage === 'waiting');
}

function reset(target) {
  attempt = { target };
  show('input');
}

/// Tells the page's own script that an action has had its effect, now or earlier.
function announceDone(action, { state, message }) {
  if (state === 'done') document.dispatchEvent(new CustomEvent('action-done', { detail: { action, message } }));
}

async function preview() {
  const mine = attempt = { target: attempt.target, action: chosenAction(attempt.target) };
  show('waiting', 'Preparing the preview…');
  try {
    mine.preview = await send({ step: 'preview', action: mine.action });
    if (attempt !== mine) return;
    show(mine.preview.state === 'done' ? 'needless' : 'preview', mine.preview.message);
    announceDone(mine.action, mine.preview);
  } catch (error) {
    if (attempt === mine) show('refused', error.message);
  }
}

function showProgress({ state, message, left }) {
  attempt.total = Math.max(attempt.total ?? 0, left);
  if (left < attempt.total) part('progress').value = 1 - left / attempt.total;
  else part('progress').removeAttribute('value');
  show(state, message);
}

async function start() {
  const mine = attempt, { action } = mine;
  showProgress({ state: 'running', message: 'Starting…', left: 0 });
  try {
    let outcome = await send({ step: 'start', action, accepted_loss: mine.preview.loss });
    const { ticket } = outcome;
    while (attempt === mine) {
      showProgress(outcome);
      announceDone(action, outcome);
      if (outcome.state !== 'running') return;
      await new Promise(resolve => setTimeout(resolve, POLL_MS));
      if (attempt !== mine) return;
      // The work outlasts an election, and a restart of this master.
      outcome = await send({ step: 'progress', action, ticket }).catch(error => {
        // A drain can outlast a session.
        if (error.status === 403) error.message += `\n${CONTINUES}`;
        if (error.isFinal) throw error;
        return { ...outcome, message: `Cannot get the progress, retrying: ${error.message}` };
      });
    }
  } catch (error) {
    const doubt = error.isFinal ? '' : '\nThe action may have started: see the events.';
    if (attempt === mine) show('failed', error.message + doubt);
  }
}

document.addEventListener('click', event => {
  const button = event.target.closest('button[data-action]');
  if (!button) return;
  form.reset();
  part('title').textContent = button.title;
  reset({ ...button.dataset });
  dialog.showModal();
  if (maySend()) preview();
});

form.addEventListener('submit', event => {
  event.preventDefault();
  if (dialog.dataset.stage === 'waiting') return;
  if (dialog.dataset.stage === 'preview') return void start();
  if (!maySend()) signIn();
  preview();
});

// Only what was previewed can be confirmed.
form.addEventListener('input', event => event.target.closest('[data-for], [name=method]') && reset(attempt.target));
// A key that is held down must not confirm the preview that it has asked for.
form.addEventListener('keydown', event => event.repeat && event.key === 'Enter' && event.preventDefault());
// The second click of a double click must not confirm a preview, or hit the button that has taken the place of Confirm.
form.addEventListener('click', event => {
  if (event.detail < 2 || !event.target.closest('button')) return;
  event.preventDefault();
  event.stopPropagation();
}, { capture: true });

part('sign-out').addEventListener('click', () => {
  forgetCredentials();
  reset(attempt.target);
});
part('console').addEventListener('click', () => {
  sessionStorage.setItem(INTERRUPTED, part('title').textContent);
  location.assign(new URL(`s3?${new URLSearchParams({ next: location.pathname + location.search })}`, import.meta.url));
});
part('close').addEventListener('click', () => dialog.close());
dialog.addEventListener('close', () => {
  if (dialog.open) return;
  attempt = null;
  // A refresh may have replaced the button that opened the dialog.
  (buttonTitled(part('title').textContent) ?? document.querySelector('main')).focus({ preventScroll: true });
});

// Back from the console, the action that led there is previewed.
const interrupted = sessionStorage.getItem(INTERRUPTED);
sessionStorage.removeItem(INTERRUPTED);
if (credentials()) buttonTitled(interrupted)?.click();
