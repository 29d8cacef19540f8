// The fragment of the page's URL names what is shown: `#BUCKET/PREFIX?VIEW`, `#?users` or `#?users=NAME`.

function decode(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

/// `folder` is the prefix up to its last slash.
export function currentRoute() {
  const [path, query = ''] = location.hash.slice(1).split('?');
  const [bucket, ...segments] = path.split('/').map(decode);
  const [view, user = ''] = query.split('=').map(decode);
  const prefix = segments.join('/');
  return { bucket, prefix, folder: prefix.slice(0, prefix.lastIndexOf('/') + 1), view, user };
}

export function bucketHref(bucket, prefix = '', view = '') {
  const path = `${bucket}/${prefix}`.split('/').map(encodeURIComponent).join('/');
  return `#${path}${view && '?' + view}`;
}

export const USERS_HREF = '#?users';
export const userHref = name => `${USERS_HREF}=${encodeURIComponent(name)}`;

/// Loads the view again if it is still shown.
export function refresh(view) {
  if (view.isConnected) dispatchEvent(new Event('refresh'));
}
