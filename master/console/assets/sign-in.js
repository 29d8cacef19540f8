// The sign-in form: a button for each provider, and the fields of a key.
//
// With `?next=PATH`, an admin page has sent the user here, and gets them back.

import { $, element, load, say, whileBusy } from './dom.js';
import { call, unless } from './s3.js';
import { ROOT_PATH, forgetCredentials, holderOf, sessionOf, storeCredentials, storedCredentials } from './session.js';
import { useCredentials } from './signing.js';
import { finishSignIn, listProviders, startSignIn, takeResponse } from './sso.js';

const form = $('enter');
const FIELDS = ['address', 'access', 'secret', 'token'];

function endpointOf(address) {
  const url = address.includes('://') ? address : `${location.protocol}//${address}`;
  if (!URL.canParse(url)) throw new Error('The endpoint must be HOST:PORT or a URL.');
  const endpoint = new URL(url);
  if (endpoint.origin === location.origin) {
    throw new Error('The endpoint has the origin of this page, so a stored web page could read your secret key. '
      + 'Serve S3 under another host name or port, and enter that.');
  }
  return endpoint;
}

/// Only an admin page of this origin, because anyone can write the link.
function nextPage() {
  const next = new URLSearchParams(location.search).get('next');
  const url = next && URL.canParse(next, location.origin) && new URL(next, location.origin);
  const isBelowRoot = url && url.origin === location.origin && url.pathname.startsWith(ROOT_PATH);
  return isBelowRoot && /^\/($|ui($|\/))/.test(url.pathname.slice(ROOT_PATH.length)) ? url : null;
}

function providerButton(endpoint, provider, all) {
  const hostOf = ({ issuer }) => new URL(issuer).host;
  const sharesHost = all.some(other => other !== provider && hostOf(other) === hostOf(provider));
  const name = sharesHost ? provider.issuer.split('://')[1] : hostOf(provider);
  const onclick = () => load($('note'), () => startSignIn(endpoint, provider));
  return element('button', { type: 'button', className: 'primary', onclick }, `Sign in with ${name}`);
}

/// Those of the endpoint in the form.
async function offerProviders() {
  const address = form.elements.address.value;
  let buttons = [], problem = '';
  try {
    const endpoint = endpointOf(address.trim());
    buttons = (await listProviders(endpoint)).map((provider, _, all) => providerButton(endpoint, provider, all));
  } catch (error) {
    problem = `Cannot look for single sign-on. ${error.message}`;
  }
  if (address !== form.elements.address.value) return;
  $('providers').replaceChildren(...buttons);
  say($('providers-note'), problem);
  form.querySelector('.fields button').classList.toggle('primary', !buttons.length);
}

function showForm() {
  form.hidden = false;
  document.title = 'Sign in · S3 · dulse';
  whileBusy(offerProviders);
}

function showHolder(credentials) {
  const session = sessionOf(credentials);
  $('identity').textContent = holderOf(credentials);
  $('identity').title = session?.provider ? `${holderOf(credentials)}, in the role ${session.role}` : 'Access key';
  $('identity').classList.toggle('person', Boolean(session?.provider));
}

async function enter(credentials, onSignedIn) {
  useCredentials({ ...credentials, endpoint: endpointOf(credentials.address) });
  // A key that may not list buckets is still a valid key.
  await unless('AccessDenied', call('GET', ''));
  storeCredentials(credentials);
  if (nextPage()) return location.replace(nextPage());
  form.reset();
  form.elements.address.value = credentials.address;
  form.hidden = true;
  showHolder(credentials);
  onSignedIn();
}

/// Resumes the tab's session, completes a single sign-on, or shows the form.
export function signIn(onSignedIn) {
  const attempt = findCredentials => load($('note'), async () => {
    try {
      await enter(await findCredentials(), onSignedIn);
    } catch (error) {
      if (form.hidden) showForm();
      throw error;
    }
  });
  form.addEventListener('submit', event => {
    event.preventDefault();
    attempt(() => Object.fromEntries(FIELDS.map(name => [name, form.elements[name].value.trim()])));
  });

  const stored = storedCredentials(), response = takeResponse();
  const ownGateway = `${location.hostname}:${form.dataset.port}`;
  form.elements.address.value = response?.attempt?.address ?? stored?.address ?? ownGateway;
  if (nextPage()) form.querySelector('h1').textContent = 'Sign in to the admin pages';
  // The browser's Back button can bring a response that was already used.
  if (response && (response.attempt || !stored)) return attempt(() => finishSignIn(response));
  if (!stored || nextPage()) return showForm();
  // If the endpoint is down, the key need not be typed again.
  if (!sessionOf(stored)) for (const name of FIELDS) form.elements[name].value = stored[name];
  return attempt(() => stored);
}

form.elements.address.addEventListener('change', () => whileBusy(offerProviders));

// The view stays below the form, with whatever was typed into it.
addEventListener('session-ended', ({ detail: message }) => {
  if (!form.hidden || $('files').hidden) return;
  showForm();
  say($('note'), message, 'bad');
  form.elements.access.focus();
  scrollTo(0, 0);
});

$('leave').addEventListener('click', () => {
  forgetCredentials();
  location.reload();
});
