// Buckets and files in a browser. Every request is a signed link of S3, so this page may do what its key may do.
// Files are on a port of their own: no page that somebody uploaded shares an origin with the key.
'use strict';

const $ = id => document.getElementById(id);

/// Where S3 is answered, an access key and its secret.
let server = null, access = '', secret = '';

// ---- Signing. Browsers lend their own SHA-256 to pages of https and localhost only.

const ROUNDS = [], START = [];
for (let n = 2; ROUNDS.length < 64; n++) {
  let isPrime = true;
  for (let d = 2; d * d <= n; d++) if (n % d === 0) isPrime = false;
  const fraction = root => ((root - Math.floor(root)) * 2 ** 32) | 0;
  if (isPrime && START.length < 8) START.push(fraction(Math.sqrt(n)));
  if (isPrime) ROUNDS.push(fraction(Math.cbrt(n)));
}

const turn = (word, by) => (word >>> by) | (word << (32 - by));

function sha256(data) {
  const padded = new Uint8Array((data.length + 72) & ~63);
  padded.set(data);
  padded[data.length] = 0x80;
  const view = new DataView(padded.buffer);
  view.setUint32(padded.length - 4, data.length * 8);
  let sum = START;
  for (let at = 0; at < padded.length; at += 64) {
    const words = [];
    let [a, b, c, d, e, f, g, h] = sum;
    for (let i = 0; i < 64; i++) {
      if (i < 16) words[i] = view.getInt32(at + 4 * i);
      else {
        const x = words[i - 15], y = words[i - 2];
        const low = turn(x, 7) ^ turn(x, 18) ^ (x >>> 3), high = turn(y, 17) ^ turn(y, 19) ^ (y >>> 10);
        words[i] = (words[i - 16] + low + words[i - 7] + high) | 0;
      }
      const one = h + (turn(e, 6) ^ turn(e, 11) ^ turn(e, 25)) + ((e & f) ^ (~e & g)) + ROUNDS[i] + words[i];
      const two = (turn(a, 2) ^ turn(a, 13) ^ turn(a, 22)) + ((a & b) ^ (a & c) ^ (b & c));
      [a, b, c, d, e, f, g, h] = [(one + two) | 0, a, b, c, (d + one) | 0, e, f, g];
    }
    sum = [a, b, c, d, e, f, g, h].map((word, i) => (word + sum[i]) | 0);
  }
  const bytes = new DataView(new ArrayBuffer(32));
  sum.forEach((word, i) => bytes.setInt32(4 * i, word));
  return new Uint8Array(bytes.buffer);
}

const utf8 = text => new TextEncoder().encode(text);
const hex = bytes => Array.from(bytes, byte => byte.toString(16).padStart(2, '0')).join('');
const join = (a, b) => { const both = new Uint8Array(a.length + b.length); both.set(a); both.set(b, a.length); return both; };

function hmac(key, text) {
  const block = new Uint8Array(64);
  block.set(key.length > 64 ? sha256(key) : key);
  return sha256(join(block.map(byte => byte ^ 0x5c), sha256(join(block.map(byte => byte ^ 0x36), utf8(text)))));
}

const escape = text => encodeURIComponent(text).replace(/[!'()*]/g, c => '%' + c.charCodeAt(0).toString(16).toUpperCase());

/// Most of the work of a link, and the same for a day.
let signing = {};
function signingKey(day) {
  if (signing.day !== day || signing.secret !== secret) {
    signing = { day, secret, key: [day, 'us-east-1', 's3', 'aws4_request'].reduce(hmac, utf8('AWS4' + secret)) };
  }
  return signing.key;
}

const DAY = 24 * 3600, WEEK = 7 * DAY;

/// A link that may do one thing: `path` is of names as they are.
function link(method, path, query = {}, seconds = 900) {
  const now = new Date().toISOString().replace(/[-:]|\.\d+/g, ''), day = now.slice(0, 8);
  const scope = `${day}/us-east-1/s3/aws4_request`;
  const all = {
    ...query, 'X-Amz-Algorithm': 'AWS4-HMAC-SHA256', 'X-Amz-Credential': `${access}/${scope}`,
    'X-Amz-Date': now, 'X-Amz-Expires': seconds, 'X-Amz-SignedHeaders': 'host',
  };
  const pairs = Object.entries(all).map(([name, value]) => `${escape(name)}=${escape(value)}`).sort().join('&');
  const target = '/' + path.split('/').map(escape).join('/');
  const asked = [method, target, pairs, `host:${server.host}\n`, 'host', 'UNSIGNED-PAYLOAD'].join('\n');
  const text = ['AWS4-HMAC-SHA256', now, scope, hex(sha256(utf8(asked)))].join('\n');
  return `${server.origin}${target}?${pairs}&X-Amz-Signature=${hex(hmac(signingKey(day), text))}`;
}

const PATIENCE_MS = 20_000;

async function ask(method, path, query) {
  if (/(^|\/)\.\.?(\/|$)/.test(path)) throw new Error(`Cannot access ${path}: browsers remove . and .. from paths. Use an S3 client.`);
  let answer, text;
  try {
    answer = await fetch(link(method, path, query), { method, cache: 'no-store', signal: AbortSignal.timeout(PATIENCE_MS) });
    text = await answer.text();
  } catch {
    throw new Error(`Cannot reach the S3 endpoint ${server.host}.`);
  }
  const xml = new DOMParser().parseFromString(text || '<none/>', 'text/xml');
  if (!answer.ok) throw new Error(reason(xml, answer.status));
  if (xml.querySelector('parsererror')) throw new Error(`${server.host} did not return an S3 response. Check the endpoint.`);
  return xml;
}

const said = (xml, name) => xml?.querySelector(name)?.textContent ?? '';

const REASONS = {
  InvalidAccessKeyId: 'The access key does not exist.',
  SignatureDoesNotMatch: 'The secret key is incorrect.',
  BucketNotEmpty: 'The bucket is not empty. Delete all objects and their earlier versions, for example with `rclone purge`.',
  RequestTimeTooSkewed: 'The clocks of this computer and the server differ too much. Synchronize them.',
  InvalidBucketName: 'A bucket name must be 3 to 63 lowercase letters, digits, dots or hyphens.',
};
const reason = (xml, status) => REASONS[said(xml, 'Code')] ?? (said(xml, 'Message') || said(xml, 'Code') || `The request failed with HTTP status ${status}.`);

/// A list in which names may hold any character.
const askForList = (bucket, query) => ask('GET', bucket, { 'list-type': 2, 'encoding-type': 'url', ...query });
const nameIn = (xml, name) => decodeURIComponent(said(xml, name));
const nextOf = xml => said(xml, 'NextContinuationToken');

// ---- What is shown

const when = text => text && new Date(text).toLocaleString();

function decoded(text) {
  try { return decodeURIComponent(text); } catch { return text; }
}

/// Bucket and folder, from the address of the page: `#bucket/folder/`.
function place() {
  const [bucket, ...folders] = location.hash.slice(1).split('/').map(decoded);
  return { bucket, folder: folders.join('/') };
}
const address = path => '#' + path.split('/').map(encodeURIComponent).join('/');

function element(name, properties, ...children) {
  const made = Object.assign(document.createElement(name), properties);
  made.append(...children);
  return made;
}

function row(name, size, date, ...actions) {
  const trouble = element('div', { className: 'bad', role: 'alert' });
  const cells = [['Name', name], ['Size', size], ['Date', date], ['', element('span', {}, ...actions, trouble)]];
  const made = cells.map(([is, content]) => {
    const cell = element('td', { className: { Size: 'n', Date: 'date', '': 'actions' }[is] ?? '' }, content);
    cell.dataset.is = is;
    return cell;
  });
  $('rows').append(element('tr', {}, ...made));
}

/// Uploads and deletions that would end with the page.
let underWay = 0;
addEventListener('beforeunload', event => underWay && event.preventDefault());

/// Does something for a row, which says what went wrong.
function button(text, action) {
  const made = element('button', { type: 'button', textContent: text });
  made.addEventListener('click', async () => {
    const trouble = made.parentElement.querySelector('.bad');
    [made.disabled, trouble.textContent] = [true, ''];
    underWay++;
    try {
      await action(made);
    } catch (error) {
      if (made.isConnected) trouble.textContent = error.message;
      else tell(error.message, true);
    }
    underWay--;
    made.disabled = false;
  });
  return made;
}

/// `remove` gets the button, to say on it how far it is.
const deletion = (question, remove) => button('Delete', async pressed => {
  if (!confirm(question)) return;
  await remove(pressed);
  if (!pressed.isConnected) return;
  pressed.closest('tr').remove();
  tell();
});

function tell(text = $('rows').children.length ? '' : 'Nothing here yet.', isBad = false) {
  $('note').textContent = text;
  $('note').className = isBad ? 'bad' : 'faint';
}

/// What was asked for last: answers to what was asked before are not shown.
let shown = 0;

async function show() {
  const number = ++shown, { bucket, folder } = place();
  $('make').hidden = Boolean(bucket);
  $('store').hidden = !bucket;
  $('more').hidden = true;
  const parts = bucket ? [bucket, ...folder.split('/').slice(0, -1)] : [];
  $('path').replaceChildren(element('a', { href: '#', textContent: 'Buckets' }), ...parts.flatMap((part, i) =>
    [' / ', element('a', { href: address(parts.slice(0, i + 1).join('/') + '/'), textContent: part || '(no name)' })]));
  $('rows').replaceChildren();
  await load(number, () => bucket ? list(bucket, folder, number) : buckets(number));
}

async function load(number, fill) {
  tell('Loading…');
  try {
    await fill();
    if (number === shown) tell();
  } catch (error) {
    if (number === shown) tell(error.message, true);
  }
}

async function buckets(number) {
  const xml = await ask('GET', '');
  if (number !== shown) return;
  const sizes = [...xml.querySelectorAll('Bucket')].map(bucket => {
    const name = said(bucket, 'Name'), size = element('span', { textContent: '…' });
    const remove = deletion(`Delete the bucket ${name}? It must be empty.`, () => ask('DELETE', name));
    row(element('a', { href: address(name + '/'), textContent: name }), size, when(said(bucket, 'CreationDate')), remove);
    return [name, size];
  });
  countAll(sizes, number);
}

async function countAll(sizes, number) {
  for (const [name, size] of sizes) {
    if (number !== shown) return;
    await count(name, size, number).catch(() => { size.textContent = '?'; });
  }
}

/// Objects of a bucket that are counted for the list.
const MOST_COUNTED = 20_000;

async function count(bucket, into, number) {
  let [objects, size, next] = [0, 0, ''];
  do {
    const xml = await askForList(bucket, next && { 'continuation-token': next });
    if (number !== shown) return;
    for (const one of xml.querySelectorAll('Contents > Size')) { objects++; size += +one.textContent; }
    next = nextOf(xml);
    const more = next ? ' and more' : '';
    into.textContent = `${bytes(size)} in ${objects.toLocaleString('en')} object${objects === 1 ? '' : 's'}${more}`;
  } while (next && objects < MOST_COUNTED);
}

async function list(bucket, folder, number, next = '') {
  const xml = await askForList(bucket, { delimiter: '/', prefix: folder, ...(next && { 'continuation-token': next }) });
  if (number !== shown) return;
  for (const prefix of xml.querySelectorAll('CommonPrefixes')) {
    const path = nameIn(prefix, 'Prefix');
    const remove = deletion(`Delete the folder ${path} and all its contents?`, pressed => removeAll(bucket, path, pressed));
    row(element('a', { href: address(`${bucket}/${path}`), textContent: path.slice(folder.length) }), '', '', remove);
  }
  for (const object of xml.querySelectorAll('Contents')) file(bucket, folder, object);
  next = nextOf(xml);
  $('more').hidden = !next;
  $('more').onclick = async () => {
    $('more').disabled = true;
    await load(number, () => list(bucket, folder, number, next));
    $('more').disabled = false;
  };
}

async function removeAll(bucket, folder, pressed) {
  let gone = 0, objects;
  do {
    objects = [...(await askForList(bucket, { prefix: folder })).querySelectorAll('Contents')];
    for (const object of objects) {
      await ask('DELETE', `${bucket}/${nameIn(object, 'Key')}`);
      pressed.textContent = `${++gone} deleted`;
    }
  } while (objects.length);
}

const PICTURE = /\.(png|jpe?g|gif|webp|avif|svg|bmp|ico)$/i, TEXT = /\.(txt|md|log|csv|json|ya?ml|toml|ini|conf)$/i;

function file(bucket, folder, object) {
  const key = nameIn(object, 'Key'), path = `${bucket}/${key}`;
  const name = key.slice(folder.length) || '(the folder itself)';
  const kind = TEXT.test(key) && { 'response-content-type': 'text/plain; charset=utf-8' };
  const inTab = { target: '_blank', rel: 'noopener noreferrer' };
  const open = element('a', { href: link('GET', path, kind, DAY), textContent: name, ...inTab });
  open.addEventListener('click', event => {
    if (!PICTURE.test(key) || event.ctrlKey || event.metaKey || event.shiftKey) return;
    event.preventDefault();
    $('picture').querySelector('img').replaceWith(element('img', { src: open.href, alt: name }));
    $('picture').showModal();
  });
  const save = button('Download', () => {
    const saved = `attachment; filename*=UTF-8''${escape(name)}`;
    element('a', { href: link('GET', path, { 'response-content-disposition': saved }), ...inTab }).click();
  });
  const copy = button('Copy link', async pressed => {
    const text = link('GET', path, {}, WEEK);
    // Only pages of https and localhost may use the clipboard.
    if (!navigator.clipboard) return void prompt('This presigned URL is valid for 7 days:', text);
    await navigator.clipboard.writeText(text);
    pressed.textContent = 'Copied, valid for 7 days';
  });
  const remove = deletion(`Delete ${key}?`, () => ask('DELETE', path));
  row(open, bytes(+said(object, 'Size')), when(said(object, 'LastModified')), save, ' ', copy, ' ', remove);
}

// ---- Uploads, one after the other

function send(path, file, told) {
  return new Promise((done, failed) => {
    const request = new XMLHttpRequest();
    request.open('PUT', link('PUT', path));
    request.upload.onprogress = ({ loaded, total }) => told(`${Math.floor(100 * loaded / (total || 1))} %`);
    request.onload = () => request.status === 200 ? done() : failed(new Error(reason(request.responseXML, request.status)));
    request.onerror = () => failed(new Error(`${server.host} rejected the upload or is unreachable, or the file cannot be read.`));
    request.send(file);
  });
}

/// The files of what was dropped, each with the folders that it was in.
async function* filesIn(entries, folder = '') {
  for (const entry of entries) {
    if (entry.isFile) {
      yield [folder, await new Promise((done, failed) => entry.file(done, failed))];
      continue;
    }
    const reader = entry.createReader();
    for (let some = [null]; some.length;) {
      some = await new Promise((done, failed) => reader.readEntries(done, failed));
      yield* filesIn(some, `${folder}${entry.name}/`);
    }
  }
}

async function store(files) {
  const { bucket, folder } = place(), from = location.hash;
  underWay++;
  try {
    for await (const [within, file] of files) {
      const told = element('b', { role: 'status' });
      const line = element('li', {}, `${within}${file.name}: `, told);
      $('uploads').append(line);
      try {
        await send(`${bucket}/${folder}${within}${file.name}`, file, text => { told.textContent = text; });
        line.remove();
      } catch (error) {
        told.textContent = `upload failed: ${error.message}`;
        told.className = 'bad';
      }
    }
  } catch (error) {
    $('uploads').append(element('li', { className: 'bad', role: 'alert' }, `Cannot read a folder: ${error.message}`));
  }
  underWay--;
  if (location.hash === from) await show();
}

$('chosen').addEventListener('change', () => {
  const files = [...$('chosen').files].map(file => ['', file]);
  $('store').reset();
  store(files);
});
for (const name of ['dragover', 'dragleave', 'drop']) {
  addEventListener(name, event => {
    event.preventDefault();
    $('store').classList.toggle('over', name === 'dragover');
    if (name !== 'drop' || $('files').hidden || !place().bucket) return;
    store(filesIn([...event.dataTransfer.items].map(item => item.webkitGetAsEntry()).filter(Boolean)));
  });
}

// ---- Beginning

$('make').addEventListener('submit', async event => {
  event.preventDefault();
  const name = $('make').elements.name.value.trim();
  try {
    if (name.includes('/')) throw new Error(REASONS.InvalidBucketName);
    await ask('PUT', name);
    $('make').reset();
    await show();
  } catch (error) {
    tell(error.message, true);
  }
});

const KEPT = 'dulse';

/// Shows files if the key is good, and the form if not.
async function enter(given) {
  const [url, ...key] = given;
  tell('Loading…');
  try {
    server = new URL(url.includes('://') ? url : `${location.protocol}//${url}`);
    [access, secret] = key;
    await ask('GET', '');
  } catch (error) {
    given.forEach((text, i) => { inputs[i].value = text; });
    $('enter').hidden = false;
    return tell(error.message, true);
  }
  sessionStorage.setItem(KEPT, JSON.stringify(given));
  $('enter').hidden = true;
  $('files').hidden = false;
  await show();
}

const inputs = ['address', 'access', 'secret'].map(name => $('enter').elements[name]);
inputs[0].value = `${location.hostname}:${$('enter').dataset.port}`;
$('enter').addEventListener('submit', event => {
  event.preventDefault();
  enter(inputs.map(input => input.value.trim()));
});
$('leave').addEventListener('click', () => {
  sessionStorage.removeItem(KEPT);
  location.reload();
});
addEventListener('hashchange', () => $('files').hidden || show());
const kept = sessionStorage.getItem(KEPT);
if (kept) enter(JSON.parse(kept));
else $('enter').hidden = false;
