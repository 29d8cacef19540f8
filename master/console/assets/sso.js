// Single sign-on: OpenID Connect's authorization code flow with PKCE, as a public client.
//
// The identity token is exchanged for temporary credentials at once, and never stored. STS verifies it; only this
// tab can tell that it answers this tab's request.

import { S3Error } from './s3.js';
import { decodeClaims, personOf } from './session.js';
import { sha256, utf8 } from './sha256.js';
import { parseXml, textOf } from './xml.js';

const STORAGE_KEY = 'dulse-sign-in';
const REDIRECT_URI = new URL('s3', import.meta.url).href;
const TIMEOUT_MS = 10_000;
/// Each is requested if the provider offers it. Dex and Okta name a person's groups only for the last.
const OPTIONAL_SCOPES = ['profile', 'email', 'groups'];
const MAX_SESSION_NAME_CHARS = 64;

const base64url = bytes =>
  btoa(String.fromCharCode(...bytes)).replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '');
const randomText = () => base64url(crypto.getRandomValues(new Uint8Array(32)));

/// With a `form`, a POST, which keeps its values out of URLs.
async function fetchText(url, form, unreachable) {
  const post = form && { method: 'POST', body: new URLSearchParams(form) };
  try {
    const signal = AbortSignal.timeout(TIMEOUT_MS);
    const response = await fetch(url, { method: 'GET', ...post, signal, cache: 'no-store', credentials: 'omit' });
    return { ok: response.ok, status: response.status, text: await response.text() };
  } catch {
    throw new Error(unreachable);
  }
}

async function sts(endpoint, Action, parameters) {
  const form = { Action, Version: '2011-06-15', ...parameters };
  const url = new URL(endpoint);
  const { ok, status, text } = await fetchText(url.origin, form, `Cannot reach the S3 endpoint ${url.host}.`);
  const xml = parseXml(text);
  if (!ok || !xml) throw new S3Error(xml, status);
  return xml;
}

export async function listProviders(endpoint) {
  const members = (await sts(endpoint, 'ListSignInProviders')).querySelectorAll('Providers > member');
  return [...members].map(member => ({
    issuer: textOf(member, 'Issuer'),
    clientId: textOf(member, 'ClientId'),
    role: textOf(member, 'RoleArn'),
  }));
}

const refusal = (issuer, reason) => new Error(`The provider ${issuer} refused the sign-in: ${reason}`);

async function askProvider(issuer, url, form) {
  // A browser does not tell a page which of the two it is.
  const unreachable = `Cannot reach the provider ${issuer}. It is down, or does not allow pages of ${location.origin}.`;
  const { ok, status, text } = await fetchText(url, form, unreachable);
  let body = null;
  try {
    body = JSON.parse(text);
  } catch { /* A proxy's error is not JSON. */ }
  if (ok && body) return body;
  if (body?.error) throw refusal(issuer, body.error_description ?? body.error);
  throw new Error(`The provider ${issuer} returned no OpenID Connect response, with HTTP status ${status}.`);
}

async function discover(issuer) {
  const configuration = await askProvider(issuer, `${issuer.replace(/\/+$/, '')}/.well-known/openid-configuration`);
  if (configuration.issuer !== issuer) throw new Error(`The provider ${issuer} names another issuer.`);
  for (const name of ['authorization_endpoint', 'token_endpoint']) {
    const scheme = URL.canParse(configuration[name]) && new URL(configuration[name]).protocol;
    // Only an issuer on loopback can have http.
    if (!['https:', new URL(issuer).protocol].includes(scheme)) {
      throw new Error(`The provider ${issuer} has no ${name} with HTTPS.`);
    }
  }
  return configuration;
}

/// Leaves for the provider's page.
export async function startSignIn(endpoint, provider) {
  const configuration = await discover(provider.issuer);
  const attempt = {
    ...provider,
    address: endpoint.origin,
    place: location.href,
    tokenEndpoint: configuration.token_endpoint,
    namesIssuer: configuration.authorization_response_iss_parameter_supported === true,
    state: randomText(),
    nonce: randomText(),
    verifier: randomText(),
  };
  const scopes = OPTIONAL_SCOPES.filter(scope => configuration.scopes_supported?.includes(scope));
  const parameters = {
    response_type: 'code',
    client_id: provider.clientId,
    redirect_uri: REDIRECT_URI,
    scope: ['openid', ...scopes].join(' '),
    state: attempt.state,
    nonce: attempt.nonce,
    code_challenge: base64url(sha256(utf8(attempt.verifier))),
    code_challenge_method: 'S256',
  };
  const url = new URL(configuration.authorization_endpoint);
  for (const [name, value] of Object.entries(parameters)) url.searchParams.set(name, value);
  sessionStorage.setItem(STORAGE_KEY, JSON.stringify(attempt));
  location.assign(url);
}

/// The provider's response in the page's URL, or null. Its `attempt` is null unless this tab has asked for it.
/// The URL becomes that at which the attempt began.
export function takeResponse() {
  const parameters = new URLSearchParams(location.search);
  if (!parameters.has('code') && !parameters.has('error')) return null;
  const stored = JSON.parse(sessionStorage.getItem(STORAGE_KEY));
  sessionStorage.removeItem(STORAGE_KEY);
  history.replaceState(null, '', stored?.place ?? location.pathname);
  return { parameters, attempt: stored?.state === parameters.get('state') ? stored : null };
}

async function redeemCode({ parameters, attempt }) {
  if (!attempt) throw new Error('This sign-in was not started in this tab, or was already used. Sign in again.');
  const { issuer } = attempt;
  // RFC 9207: one provider must not get the code of another.
  if ((attempt.namesIssuer || parameters.has('iss')) && parameters.get('iss') !== issuer) {
    throw new Error(`The response is not from the provider ${issuer}. Sign in again.`);
  }
  if (parameters.has('error')) throw refusal(issuer, parameters.get('error_description') ?? parameters.get('error'));
  const tokens = await askProvider(issuer, attempt.tokenEndpoint, {
    grant_type: 'authorization_code',
    code: parameters.get('code'),
    client_id: attempt.clientId,
    redirect_uri: REDIRECT_URI,
    code_verifier: attempt.verifier,
  });
  return tokens.id_token;
}

/// The credentials for a response from `takeResponse`.
export async function finishSignIn(response) {
  const token = await redeemCode(response);
  const { address, issuer, clientId, role, nonce } = response.attempt;
  const claims = decodeClaims(token?.split('.')[1]);
  if (claims?.nonce !== nonce || claims.iss !== issuer || ![claims.aud].flat().includes(clientId)) {
    throw new Error(`The provider ${issuer} returned no identity token for this sign-in. Sign in again.`);
  }
  const RoleSessionName = String(personOf(claims)).replace(/[^\w+=,.@-]/g, '-').slice(0, MAX_SESSION_NAME_CHARS);
  const parameters = { RoleArn: role, RoleSessionName, WebIdentityToken: token };
  const xml = await sts(address, 'AssumeRoleWithWebIdentity', parameters);
  return {
    address,
    access: textOf(xml, 'AccessKeyId'),
    secret: textOf(xml, 'SecretAccessKey'),
    token: textOf(xml, 'SessionToken'),
  };
}
