// Who may access a bucket: its policy, Block Public Access and object ownership.

import { removePublicGrants, showAcl } from './acl.js';
import { addRow, badge, button, count, element, loadCard, onClick, onSubmit, report } from './dom.js';
import {
  formatPolicy, parsePolicy, publicPrefixOf, statementsOf, withPublicPrefix, withoutPublicPrefix,
} from './policies.js';
import { describeCoverage, resolvePrefix } from './prefixes.js';
import { call, send, unless } from './s3.js';
import { link } from './signing.js';
import { node, serialize, textOf } from './xml.js';

/// `onChanged` follows each change that may open or close the bucket's objects.
export function showAccess(view, bucket, onChanged) {
  const access = new AccessCard(view.querySelector('#access'), bucket, onChanged);
  // The cards are separate permissions, so a change in one must not fail because another cannot be read.
  const reloadAccess = () => loadCard(access.card, () => access.fill());
  const reloadBoth = () => Promise.all([reloadAccess(), onChanged()]);
  const reloadAcl = showAcl(view.querySelector('#acl'), bucket, reloadBoth);
  onClick(access.card.querySelector('[name=private]'), () => {
    const question = `Remove the public prefixes of ${bucket} and the public grants of its ACL?`;
    return confirm(question) ? access.makePrivate().finally(reloadAcl) : '';
  });
  reloadAccess();
  showPublicAccessBlock(view.querySelector('#block'), bucket, reloadBoth);
  showOwnership(view.querySelector('#ownership'), bucket, () => Promise.all([reloadAcl(), onChanged()]));
}

async function readPolicy(bucket) {
  const response = await unless('NoSuchBucketPolicy', send('GET', bucket, { policy: '' }));
  return response && parsePolicy(await response.blob.text());
}

async function writePolicy(bucket, policy) {
  if (policy) await send('PUT', bucket, { policy: '' }, { body: JSON.stringify(policy) });
  else await send('DELETE', bucket, { policy: '' });
}

/// As `{ isPublic, isWritable }`, or null if the key may not ask.
export async function readPublicAccess(bucket) {
  const xml = await unless('AccessDenied', unless('NoSuchBucketPolicy', call('GET', bucket, { policyStatus: '' })));
  const isSet = name => textOf(xml, name).toLowerCase() === 'true';
  return xml && { isPublic: isSet('IsPublic'), isWritable: isSet('AllowsPublicWrites') };
}

const readBlock = bucket => unless('NoSuchPublicAccessBlockConfiguration', call('GET', bucket, { publicAccessBlock: '' }));

async function ignoresPublicPolicy(bucket) {
  return textOf(await unless('AccessDenied', readBlock(bucket)), 'RestrictPublicBuckets').toLowerCase() === 'true';
}

function publicPrefixesOf(policy, bucket) {
  return statementsOf(policy).map(statement => publicPrefixOf(statement, bucket)).filter(prefix => prefix !== null);
}

/// Says what the stored policy still lets anyone download under a prefix, or returns nothing.
async function stillPublicUnder(bucket, prefix) {
  const policy = await readPolicy(bucket), others = publicPrefixesOf(policy, bucket);
  const wider = others.find(other => prefix.startsWith(other));
  const narrower = others.filter(other => other.startsWith(prefix));
  if (wider !== undefined) return `Its objects stay public, because ${wider ? `${wider} is` : 'all objects are'} public.`;
  if (narrower.length) return `The objects under ${narrower.join(', ')} stay public.`;
  const isOpen = statement => statement.Effect === 'Allow' && JSON.stringify(statement.Principal).includes('"*"');
  const hasCustom = statementsOf(policy).some(statement => isOpen(statement) && publicPrefixOf(statement, bucket) === null);
  return hasCustom ? 'A custom statement for everyone may keep its objects public.' : '';
}

/// The URL at which anyone can download an object under a public prefix. Null for any other object.
export async function publicUrlOf({ bucket, key }) {
  const prefixes = publicPrefixesOf(await unless('AccessDenied', readPolicy(bucket)), bucket);
  if (!prefixes.some(prefix => key.startsWith(prefix)) || await ignoresPublicPolicy(bucket)) return null;
  return link('GET', `${bucket}/${key}`).split('?')[0];
}

export function accessBadge({ isPublic, isWritable }) {
  if (isWritable) return badge('Public write', 'bad');
  return isPublic ? badge('Public', 'warn') : badge('Not public', 'good');
}

/// The presets and the editor of the bucket policy.
class AccessCard {
  /// The stored policy that the editor's text is based on.
  #edited = '';

  constructor(card, bucket, onChanged) {
    this.card = card;
    this.bucket = bucket;
    this.onChanged = onChanged;
    this.editor = card.querySelector('textarea');
    const share = card.querySelector('#share');
    onSubmit(share, () => this.#allowDownload(share));
    onSubmit(this.editor.form, () => this.#saveEditor());
  }

  async fill() {
    const [policy, access] = await Promise.all([readPolicy(this.bucket), readPublicAccess(this.bucket)]);
    const prefixes = statementsOf(policy).map(statement => publicPrefixOf(statement, this.bucket));
    const others = prefixes.filter(prefix => prefix === null).length;
    this.card.querySelector('.state').replaceChildren(access ? accessBadge(access) : '');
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
    await removePublicGrants(this.bucket).finally(() => this.fill());
    if ((await readPublicAccess(this.bucket))?.isPublic) {
      throw new Error('A custom statement still makes the bucket public. Edit the policy, or block public access.');
    }
    return 'The bucket is private. An object with a public ACL stays public unless you block public access.';
  }

  #addPrefix(prefix) {
    const remove = button('Remove', async () => {
      if (!confirm(`Stop public downloads of ${this.bucket}/${prefix}*?`)) return;
      await this.#change(policy => withoutPublicPrefix(policy, this.bucket, prefix));
      await this.fill();
      const warning = await stillPublicUnder(this.bucket, prefix);
      const removed = `Removed the public prefix ${this.bucket}/${prefix}*.`;
      report(`${removed} ${warning} ${await describeCoverage(this.bucket, prefix)}`, [], warning ? 'at-risk' : 'healthy');
    });
    addRow(this.card.querySelector('tbody'), [prefix ? element('code', {}, prefix) : 'All objects'], [remove]);
  }

  /// Edits the stored policy, which may be newer than the one that is shown.
  async #change(edit) {
    await writePolicy(this.bucket, edit(await readPolicy(this.bucket)));
    await this.onChanged();
  }

  async #allowDownload(form) {
    const prefix = await resolvePrefix(this.bucket, form.elements.prefix.value);
    if (await ignoresPublicPolicy(this.bucket)) {
      throw new Error('Block Public Access would ignore this. First clear “Ignore public access in the bucket policy”.');
    }
    const objects = prefix ? `the objects that begin with ${prefix}` : 'all objects';
    if (!confirm(`Let anyone download ${objects} from ${this.bucket}, without a key?`)) return '';
    await this.#change(policy => withPublicPrefix(policy, this.bucket, prefix));
    form.reset();
    await this.fill();
    const hasDeny = statementsOf(await readPolicy(this.bucket)).some(statement => statement.Effect === 'Deny');
    const reservation = hasDeny ? ', unless a Deny statement of the policy forbids it' : '';
    return `Public download allowed${reservation}. ${await describeCoverage(this.bucket, prefix)}`;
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
    const isRelaxed = boxes.some(box => box.defaultChecked && !box.checked);
    if (isRelaxed && !confirm(`Block less public access to ${bucket}?`)) return '';
    const configuration = node('PublicAccessBlockConfiguration', ...boxes.map(box => node(box.name, box.checked)));
    await call('PUT', bucket, query, { body: serialize(configuration) });
    for (const box of boxes) box.defaultChecked = box.checked;
    await onSaved();
    return 'Block Public Access saved.';
  });
  loadCard(card, async () => {
    const xml = await readBlock(bucket);
    for (const box of boxes) box.defaultChecked = textOf(xml, box.name).toLowerCase() === 'true';
  });
}

function showOwnership(card, bucket, onSaved) {
  const select = card.querySelector('select');
  const query = { ownershipControls: '' };
  onSubmit(select.form, async () => {
    const controls = node('OwnershipControls', node('Rule', node('ObjectOwnership', select.value)));
    if (select.value) await call('PUT', bucket, query, { body: serialize(controls) });
    else await call('DELETE', bucket, query);
    await onSaved();
    return 'Object ownership saved.';
  });
  loadCard(card, async () => {
    const xml = await unless('OwnershipControlsNotFoundError', call('GET', bucket, query));
    select.value = textOf(xml, 'ObjectOwnership');
  });
}
