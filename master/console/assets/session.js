// The credentials that this tab is signed in with. The console and the admin pages' actions share them.

/// The path under which a proxy serves the pages, or nothing. Two clusters can share an origin, but not credentials.
export const ROOT_PATH = new URL('..', import.meta.url).pathname.slice(0, -1);
const STORAGE_KEY = `dulse${ROOT_PATH}`;
/// Of those that were entered in the dialog of an action.
export const ACTIONS_STORAGE_KEY = `dulse-admin${ROOT_PATH}`;

/// As `{ address, access, secret, token }`, or null. `token` is empty unless they are temporary.
export function storedCredentials() {
  const stored = JSON.parse(sessionStorage.getItem(STORAGE_KEY));
  if (!stored) return null;
  const [address, access, secret, token] = stored;
  return { address, access, secret, token };
}

export function storeCredentials({ address, access, secret, token }) {
  sessionStorage.setItem(STORAGE_KEY, JSON.stringify([address, access, secret, token]));
}

export function forgetCredentials() {
  sessionStorage.removeItem(STORAGE_KEY);
  sessionStorage.removeItem(ACTIONS_STORAGE_KEY);
}

/// Reads JSON in base64url, or returns null.
export function decodeClaims(text) {
  try {
    const binary = atob(text.replaceAll('-', '+').replaceAll('_', '/'));
    return JSON.parse(new TextDecoder().decode(Uint8Array.from(binary, byte => byte.charCodeAt(0))));
  } catch {
    return null;
  }
}

/// What the token of temporary credentials says: `expires_ms`, and the `parent` key or the `provider` and its
/// `claims`. Null for other credentials.
export function sessionOf({ access, token }) {
  const session = decodeClaims(token);
  // The server ignores a token that comes with a permanent key.
  return session?.access_key === access ? session : null;
}

export const personOf = claims => claims.preferred_username || claims.email || claims.sub;

/// The person who has signed in with a provider, or else the access key.
export const holderOf = credentials => personOf(sessionOf(credentials)?.claims ?? {}) ?? credentials.access;
