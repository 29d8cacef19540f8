// Who may access a bucket: its policy, its ACL, Block Public Access and object ownership.

import { addRow, badge, button, count, element, loadCard, onClick, onSubmit } from './dom.js';
import { formatPolicy, parsePolicy, publicPrefixOf, statementsOf, withPublicPrefix, withoutPublicPrefix } from './policies.js';
import { call, send, unless } from './s3.js';
import { node, serialize, textOf } from './xml.js';

export function showAccess(view, bucket) {
  const access = new AccessCard(view.querySelector('#access'), bucket);
  const acl = view.querySelector('#acl');
  const fillAcl = async () => { acl.querySelector('select').value = await readAcl(bucket); };
  // The cards are separate permissions, so a change in one must not fail because another cannot be read.
  const reloadAccess = () => loadCard(access.card, () => access.fill());
  onClick(access.card.querySelector('[name=private]'), async () => {
    if (!confirm(`Stop public downloads from ${bucket} and make its ACL private?`)) return '';
    const outcome = await access.makePrivate();
    await loadCard(acl, fillAcl);
    return outcome;
  });
  onSubmit(acl.querySelector('form'), async () => {
    const name = acl.querySelector('select').value;
    if (name !== 'private' && !confirm(`Give ${bucket} the ACL ${name}?`)) return '';
    await writeAcl(bucket, name);
    await reloadAccess();
    return 'ACL saved.';
  });
  reloadAccess();
  loadCard(acl, fillAcl);
  showPublicAccessBlock(view.querySelector('#block'), bucket, reloadAccess);
  showOwnership(view.querySelector('#ownership'), bucket);
}

async function readPolicy(bucket) {
  const response = await unless('NoSuchBucketPolicy', send('GET', bucket, { policy: '' }));
  return response && parsePolicy(await response.blob.text());
}

async function writePolicy(bucket, policy) {
  if (policy) await send('PUT', bucket, { policy: '' }, { body: JSON.stringify(policy) });
  else await send('DELETE', bucket, { policy: '' });
}

/// Null if the key may not ask.
async function isPublic(bucket) {
  const xml = await unless('AccessDenied', unless('NoSuchBucketPolicy', call('GET', bucket, { policyStatus: '' })));
  return xml && textOf(xml, 'IsPublic').toLowerCase() === 'true';
}

/// The canned ACL that has the bucket's grants. The server stores no others.
async function readAcl(bucket) {
  const grants = [...(await call('GET', bucket, { acl: '' })).querySelectorAll('Grant')];
  const has = (group, permission) =>
    grants.some(grant => textOf(grant, 'URI').endsWith(group) && textOf(grant, 'Permission') === permission);
  if (has('/AllUsers', 'WRITE')) return 'public-read-write';
  if (has('/AllUsers', 'READ')) return 'public-read';
  return has('/AuthenticatedUsers', 'READ') ? 'authenticated-read' : 'private';
}

const writeAcl = (bucket, name) => call('PUT', bucket, { acl: '', 'x-amz-acl': name });

/// The presets and the editor of the bucket policy.
class AccessCard {
  /// The stored policy that the editor's text is based on.
  #edited = '';

  constructor(card, bucket) {
    this.card = card;
    this.bucket = bucket;
    this.editor = card.querySelector('textarea');
    const share = card.querySelector('#share');
    onSubmit(share, () => this.#allowDownload(share));
    onSubmit(this.editor.form, () => this.#saveEditor());
  }

  async fill() {
    const [policy, isOpen] = await Promise.all([readPolicy(this.bucket), isPublic(this.bucket)]);
    const prefixes = statementsOf(policy).map(statement => publicPrefixOf(statement, this.bucket));
    const others = prefixes.filter(prefix => prefix === null).length;
    const state = isOpen ? badge('Public', 'warn') : badge('Not public', 'good');
    this.card.querySelector('.state').replaceChildren(isOpen === null ? '' : state);
    this.card.querySelector('summary small').textContent = others ? count(others, 'custom statement') : '';
    this.card.querySelector('tbody').replaceChildren();
    prefixes.filter(prefix => prefix !== null).forEach(prefix => this.#addPrefix(prefix));
    this.card.querySelector('.scroll').hidden = prefixes.length === others;
    // Unsaved edits stay, unless the stored policy has changed.
    const stored = policy ? formatPolicy(policy) : '';
    if (stored !== this.#edited) this.editor.value = stored;
    this.#edited = stored;
  }

  async makePrivate() {
    await this.#change(policy => withoutPublicPrefix(policy, this.bucket));
    if (await readAcl(this.bucket) !== 'private') await writeAcl(this.bucket, 'private');
    await this.fill();
    if (await isPublic(this.bucket)) {
      throw new Error('A custom statement still makes the bucket public. Edit the bucket policy, or block public access.');
    }
    return 'The bucket is private. An object with a public ACL stays public unless you block public access.';
  }

  #addPrefix(prefix) {
    const remove = button('Remove', async () => {
      if (!confirm(`Stop public downloads of ${this.bucket}/${prefix}*?`)) return;
      await this.#change(policy => withoutPublicPrefix(policy, this.bucket, prefix));
      await this.fill();
    });
    addRow(this.card.querySelector('tbody'), [prefix ? element('code', {}, prefix) : 'All objects'], [remove]);
  }

  /// Edits the stored policy, which may be newer than the one that is shown.
  async #change(edit) {
    await writePolicy(this.bucket, edit(await readPolicy(this.bucket)));
  }

  async #allowDownload(form) {
    const prefix = form.elements.prefix.value;
    const objects = prefix ? `the objects in ${this.bucket} that begin with ${prefix}` : `all objects in ${this.bucket}`;
    if (!confirm(`Let anyone download ${objects}, without a key?`)) return '';
    await this.#change(policy => withPublicPrefix(policy, this.bucket, prefix));
    form.reset();
    await this.fill();
    return 'Public download allowed.';
  }

  async #saveEditor() {
    const edited = this.editor.value.trim() ? parsePolicy(this.editor.value) : null;
    if (!edited && !confirm(`Delete the bucket policy of ${this.bucket}?`)) return '';
    await this.#change(stored => {
      if ((stored ? formatPolicy(stored) : '') === this.#edited) return edited;
      throw new Error('The bucket policy has changed since it was loaded. Copy your edits and reload the page.');
    });
    await this.fill();
    return edited ? 'Bucket policy saved.' : 'Bucket policy deleted.';
  }
}

function showPublicAccessBlock(card, bucket, onSaved) {
  const boxes = [...card.querySelectorAll('input')];
  const query = { publicAccessBlock: '' };
  onSubmit(card.querySelector('form'), async () => {
    const configuration = node('PublicAccessBlockConfiguration', ...boxes.map(box => node(box.name, box.checked)));
    await call('PUT', bucket, query, { body: serialize(configuration) });
    await onSaved();
    return 'Block Public Access saved.';
  });
  loadCard(card, async () => {
    const xml = await unless('NoSuchPublicAccessBlockConfiguration', call('GET', bucket, query));
    for (const box of boxes) box.checked = textOf(xml, box.name).toLowerCase() === 'true';
  });
}

function showOwnership(card, bucket) {
  const select = card.querySelector('select');
  const query = { ownershipControls: '' };
  onSubmit(select.form, async () => {
    const controls = node('OwnershipControls', node('Rule', node('ObjectOwnership', select.value)));
    await call('PUT', bucket, query, { body: serialize(controls) });
    return 'Object ownership saved.';
  });
  loadCard(card, async () => {
    const xml = await unless('OwnershipControlsNotFoundError', call('GET', bucket, query));
    select.value = textOf(xml, 'ObjectOwnership') || 'ObjectWriter';
  });
}
