// Presigned URLs (SigV4). The secret key never leaves this tab.

import { sessionOf } from './session.js';
import { hex, hmac, sha256, utf8 } from './sha256.js';

const REGION = 'us-east-1';
/// The clock skew that the server tolerates.
const REQUEST_SECS = 900;

let credentials = null;
/// Deriving the key is most of the work of a signature, and its result is valid for a day.
let derived = {};
/// How far the endpoint's clock is ahead of this computer's.
let clockOffsetMs = 0;

/// `endpoint` is a URL. `token` is empty unless the credentials are temporary.
export function useCredentials({ endpoint, access, secret, token }) {
  credentials = { endpoint, access, secret, token };
  derived = {};
}

export const endpoint = () => credentials.endpoint;
export const accessKey = () => credentials.access;
export const session = () => sessionOf(credentials);

/// Takes the Date of a response, if it has one. The endpoint's clock decides when a URL ends.
export function noteServerTime(date) {
  const offsetMs = Date.parse(date) - Date.now();
  if (!Number.isNaN(offsetMs)) clockOffsetMs = offsetMs;
}

/// The time on the endpoint's clock, in milliseconds.
export const serverNow = () => Date.now() + clockOffsetMs;

export function uriEncode(text) {
  return encodeURIComponent(text).replace(/[!'()*]/g, c => '%' + c.charCodeAt(0).toString(16).toUpperCase());
}

export const encodePath = path => '/' + path.split('/').map(uriEncode).join('/');

function signingKey(day) {
  if (derived.day !== day) {
    derived = { day, key: [day, REGION, 's3', 'aws4_request'].reduce(hmac, utf8('AWS4' + credentials.secret)) };
  }
  return derived.key;
}

function canonicalQuery(parameters) {
  const present = Object.entries(parameters).filter(([, value]) => value !== undefined && value !== null);
  const encoded = present.map(pair => pair.map(uriEncode));
  encoded.sort(([a], [b]) => a < b ? -1 : 1);
  return encoded.map(pair => pair.join('=')).join('&');
}

/// A URL for one request. `path` is not encoded. Parameters that are undefined or null are left out.
export function link(method, path, query = {}, seconds = REQUEST_SECS) {
  const now = new Date(serverNow()).toISOString().replace(/[-:]|\.\d+/g, '');
  const day = now.slice(0, 8);
  const scope = `${day}/${REGION}/s3/aws4_request`;
  const pairs = canonicalQuery({
    ...query,
    'X-Amz-Algorithm': 'AWS4-HMAC-SHA256',
    'X-Amz-Credential': `${credentials.access}/${scope}`,
    'X-Amz-Date': now,
    'X-Amz-Expires': seconds,
    'X-Amz-Security-Token': credentials.token || null,
    'X-Amz-SignedHeaders': 'host',
  });
  const target = encodePath(path);
  const request = [method, target, pairs, `host:${endpoint().host}\n`, 'host', 'UNSIGNED-PAYLOAD'].join('\n');
  const text = ['AWS4-HMAC-SHA256', now, scope, hex(sha256(utf8(request)))].join('\n');
  return `${endpoint().origin}${target}?${pairs}&X-Amz-Signature=${hex(hmac(signingKey(day), text))}`;
}
