// Lists of policies with their editor: the inline policies of a user, group or role, and the managed policies.

import {
  $, addRow, badge, button, deleteButton, element, load, loadCard, onClick, onSubmit, openView,
} from './dom.js';
import {
  deleteManagedPolicy, deletePolicy, listHolders, listManagedPolicies, listPolicies, readManagedPolicy, readPolicy,
  writeManagedPolicy, writePolicy,
} from './iam.js';
import { formatPolicy, parsePolicy, tidyBucket, tidyPrefix, userPolicy } from './policies.js';
import { checkPrefix, describeCoverage } from './prefixes.js';
import { identityHref } from './routes.js';
import { listBuckets } from './s3.js';
import { textOf } from './xml.js';

export const CHANGED = 'The policy has changed since it was loaded. Copy your edits and open it again.';
const DELETED = 'The policy was deleted since it was loaded. To restore it, copy your edits and add it again.';

export function showInlinePolicies(card, identity) {
  const policies = new PoliciesCard(card, {
    list: async () => (await listPolicies(identity)).map(name => ({ name })),
    read: name => readPolicy(identity, name),
    write: (name, policy) => writePolicy(identity, name, policy),
    remove: name => deletePolicy(identity, name),
    cellsOf: ({ name }) => [name],
    question: name => `Delete the policy ${name} of ${identity.name}?`,
  });
  loadCard(card, () => policies.fill());
}

function managedCells({ name, isBuiltIn, dialect, attachments }) {
  const anchor = element('a', { href: identityHref({ kind: 'Policy', name }) }, name);
  const label = isBuiltIn ? 'Built-in' : dialect;
  return [element('span', {}, anchor, ' ', label && badge(label)), attachments];
}

async function describeHolders(notice, policy) {
  const holders = await listHolders(policy);
  const links = holders.flatMap(holder =>
    [', ', `${holder.kind.toLowerCase()} `, element('a', { href: identityHref(holder) }, holder.name)]);
  notice.append(...holders.length ? ['Attached to ', ...links.slice(1), '.'] : ['Not attached.']);
}

/// All of them, or with a `name` that one, opened.
export function showManagedPolicies({ name }) {
  const view = openView('identity-view');
  const card = view.appendChild($('policies-card').content.firstElementChild.cloneNode(true));
  const hint = element('p', { className: 'faint' }, 'Attach a policy on the page of a user, group or role.');
  card.querySelector('h2').textContent = 'Managed policies';
  card.querySelector('.content').prepend(hint);
  card.querySelector('th').after(element('th', { className: 'n' }, 'Attachments'));
  card.querySelector('[name=add]').hidden = Boolean(name);
  const policies = new PoliciesCard(card, {
    list: async () => (await listManagedPolicies()).filter(policy => !name || policy.name === name),
    read: readManagedPolicy,
    write: writeManagedPolicy,
    remove: deleteManagedPolicy,
    cellsOf: managedCells,
    question: policy => `Delete the policy ${policy}? It must not be attached.`,
  });
  loadCard(card, async () => {
    const [first = { name }] = await policies.fill();
    if (name) await policies.edit(first);
  });
  if (!name) return;
  const holders = element('p', { className: 'breakable' });
  card.before(holders);
  load(view.querySelector('.notice'), () => describeHolders(holders, name));
}

/// Fills the list from which a preset's bucket is picked. Returns the names, or null if the key may not list them.
async function offerBuckets() {
  const names = (await listBuckets())?.map(entry => textOf(entry, 'Name'));
  $('bucket-names').replaceChildren(...(names ?? []).map(name => new Option(name)));
  return names ?? null;
}

async function checkBucket(name) {
  const names = await offerBuckets();
  if (names ? names.includes(name) : /^[a-z0-9.-]+$/.test(name)) return;
  throw new Error(`There is no bucket ${name}. Pick one from the list, or create it first.`);
}

class PoliciesCard {
  /// The name and stored text of the policy that was opened for editing.
  #opened = null;

  constructor(card, store) {
    this.card = card;
    this.store = store;
    this.form = card.querySelector('form');
    this.fields = this.form.elements;
    onClick(card.querySelector('[name=add]'), () => this.#open(null));
    this.fields.cancel.addEventListener('click', () => { this.form.hidden = true; });
    this.fields.preset.addEventListener('change', () => this.#applyPreset());
    this.fields.bucket.addEventListener('input', () => this.#applyPreset());
    this.fields.prefix.addEventListener('input', () => this.#applyPreset());
    this.fields.json.addEventListener('input', () => {
      this.fields.preset.value = 'custom';
      this.#applyPreset();
    });
    onSubmit(this.form, () => this.#save());
  }

  async fill() {
    const policies = await this.store.list();
    this.card.querySelector('tbody').replaceChildren();
    policies.forEach(policy => this.#addPolicy(policy));
    this.card.querySelector('.scroll').hidden = !policies.length;
    return policies;
  }

  async edit({ name, isBuiltIn }) {
    this.#open({ name, isBuiltIn, text: formatPolicy(await this.store.read(name)) });
  }

  #addPolicy(policy) {
    const edit = button(policy.isBuiltIn ? 'View' : 'Edit', () => this.edit(policy));
    const remove = deleteButton(this.store.question(policy.name), async () => {
      await this.store.remove(policy.name);
      if (this.#opened?.name === policy.name) this.form.hidden = true;
      await this.fill();
    });
    addRow(this.card.querySelector('tbody'), this.store.cellsOf(policy), policy.isBuiltIn ? [edit] : [edit, remove]);
  }

  #open(policy) {
    this.#opened = policy;
    this.form.reset();
    if (policy) {
      this.fields.policy.value = policy.name;
      this.fields.preset.value = 'custom';
      this.fields.json.value = policy.text;
    }
    this.fields.policy.readOnly = Boolean(policy);
    this.fields.json.readOnly = this.fields.save.hidden = this.fields.save.disabled = Boolean(policy?.isBuiltIn);
    // A preset would replace the statements of the stored policy.
    this.fields.preset.closest('label').hidden = Boolean(policy);
    this.#applyPreset();
    this.form.hidden = false;
    // Saving reports the error.
    if (!policy) offerBuckets().catch(() => {});
    (policy ? this.fields.json : this.fields.policy).focus();
  }

  #applyPreset() {
    const { preset, bucket, prefix, json } = this.fields;
    const hasBucket = preset.value.startsWith('read-');
    for (const field of [bucket, prefix]) {
      field.disabled = !hasBucket;
      field.closest('label').hidden = !hasBucket;
    }
    if (preset.value === 'custom') return;
    const name = tidyBucket(bucket.value);
    json.value = formatPolicy(userPolicy(preset.value, name, tidyPrefix(prefix.value, name)));
  }

  /// Refuses a preset's bucket or prefix if it is mistyped. Returns what the preset covers.
  async #checkPreset() {
    if (this.fields.bucket.disabled) return '';
    const bucket = tidyBucket(this.fields.bucket.value), prefix = tidyPrefix(this.fields.prefix.value, bucket);
    await checkBucket(bucket);
    await checkPrefix(bucket, prefix);
    return describeCoverage(bucket, prefix);
  }

  async #save() {
    const name = this.fields.policy.value.trim();
    const policy = parsePolicy(this.fields.json.value);
    const coverage = await this.#checkPreset();
    const exists = (await this.store.list()).some(other => other.name === name);
    if (this.#opened && !exists) throw new Error(DELETED);
    if (this.#opened && formatPolicy(await this.store.read(name)) !== this.#opened.text) throw new Error(CHANGED);
    if (exists && !this.#opened && !confirm(`Replace the existing policy ${name}?`)) return '';
    await this.store.write(name, policy, exists);
    this.form.hidden = true;
    await this.fill();
    return `Policy saved. It takes effect within five seconds. ${coverage}`;
  }
}
