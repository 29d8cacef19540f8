// The fragment of the page's URL names what is shown: `#BUCKET/PREFIX?VIEW`, `#?VIEW` or `#?VIEW=NAME`.

/// The view of each kind of identity.
export const IDENTITY_VIEWS = { User: 'users', Group: 'groups', Role: 'roles', Policy: 'policies' };

function decode(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

/// `folder` is the prefix up to its last slash. Only the views of identities have a `kind`.
export function currentRoute() {
  const [path, query = ''] = location.hash.slice(1).split('?');
  const [bucket, ...segments] = path.split('/').map(decode);
  const [view, name = ''] = query.split('=').map(decode);
  const prefix = segments.join('/');
  const kind = Object.keys(IDENTITY_VIEWS).find(key => IDENTITY_VIEWS[key] === view);
  return { bucket, prefix, folder: prefix.slice(0, prefix.lastIndexOf('/') + 1), view, kind, name };
}

export function bucketHref(bucket, prefix = '', view = '') {
  const path = `${bucket}/${prefix}`.split('/').map(encodeURIComponent).join('/');
  return `#${path}${view && '?' + view}`;
}

/// Without a name, the list of that kind.
export function identityHref({ kind, name }) {
  const list = `#?${IDENTITY_VIEWS[kind]}`;
  return name ? `${list}=${encodeURIComponent(name)}` : list;
}

/// Loads the view again if it is still shown.
export function refresh(view) {
  if (view.isConnected) dispatchEvent(new Event('refresh'));
}
