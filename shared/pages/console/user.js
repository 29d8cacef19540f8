// One user's access keys and policies. A secret key is in the page only while its dialog is open.

import {
  $, addRow, badge, button, dateOf, deleteButton, element, load, loadCard, onClick, onSubmit, openView,
} from './dom.js';
import { createKey, iam, listKeys, listPolicies, readPolicy, readUser, writePolicy } from './iam.js';
import { formatPolicy, parsePolicy, userPolicy } from './policies.js';
import { unless } from './s3.js';
import { endpoint } from './signing.js';

export function showUser({ user }) {
  const view = openView('user-view');
  load(view.querySelector('.notice'), async () => {
    const { created, permissions } = await readUser(user);
    return `Created ${dateOf(created)}.${permissions && ` Built-in permissions: ${permissions}`}`;
  });
  showKeys(view.querySelector('#keys'), user);
  const policies = new PoliciesCard(view.querySelector('#policies'), user);
  loadCard(policies.card, () => policies.fill());
}

function showKeys(card, user) {
  const form = card.querySelector('form');
  const fill = async () => {
    const keys = await listKeys(user);
    card.querySelector('tbody').replaceChildren();
    for (const key of keys) addKey(card.querySelector('tbody'), user, key, fill);
    card.querySelector('.scroll').hidden = !keys.length;
  };
  onSubmit(form, async () => {
    showSecret(await createKey(user, form.elements.duration.value || null));
    await fill();
  });
  loadCard(card, fill);
}

function stateOf({ isActive, expires }) {
  if (expires && new Date(expires) <= new Date()) return badge('Expired', 'warn');
  return isActive ? badge('Active', 'good') : badge('Inactive');
}

function addKey(body, UserName, key, onChanged) {
  const target = { UserName, AccessKeyId: key.id };
  const toggle = button(key.isActive ? 'Deactivate' : 'Activate', async () => {
    if (key.isActive && !confirm(`Deactivate the access key ${key.id}? Clients that use it lose access.`)) return;
    await iam('UpdateAccessKey', { ...target, Status: key.isActive ? 'Inactive' : 'Active' });
    await onChanged();
  });
  const remove = deleteButton(`Delete the access key ${key.id}? This cannot be undone.`, async () => {
    await iam('DeleteAccessKey', target);
    await onChanged();
  });
  const cells = [element('code', {}, key.id), stateOf(key), dateOf(key.created), dateOf(key.expires) || 'Never'];
  addRow(body, cells, [toggle, remove]);
}

function showSecret({ id, secret }) {
  const values = [endpoint().origin, id, secret];
  $('new-key').querySelectorAll('code').forEach((code, index) => { code.textContent = values[index]; });
  $('new-key').showModal();
}

$('new-key').addEventListener('close', () => {
  $('new-key').querySelectorAll('code').forEach(code => code.replaceChildren());
});

class PoliciesCard {
  /// The name and stored text of the policy that was opened for editing.
  #opened = null;

  constructor(card, user) {
    this.card = card;
    this.user = user;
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
    const names = await listPolicies(this.user);
    this.card.querySelector('tbody').replaceChildren();
    names.forEach(name => this.#addPolicy(name));
    this.card.querySelector('.scroll').hidden = !names.length;
  }

  #addPolicy(name) {
    const edit = button('Edit', async () => {
      this.#open({ name, text: formatPolicy(await readPolicy(this.user, name)) });
    });
    const remove = deleteButton(`Delete the policy ${name} of ${this.user}?`, async () => {
      await iam('DeleteUserPolicy', { UserName: this.user, PolicyName: name });
      await this.fill();
    });
    addRow(this.card.querySelector('tbody'), [name], [edit, remove]);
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
    // A preset would replace the statements of the stored policy.
    this.fields.preset.closest('label').hidden = Boolean(policy);
    this.#applyPreset();
    this.form.hidden = false;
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
    json.value = formatPolicy(userPolicy(preset.value, bucket.value.trim(), prefix.value));
  }

  async #save() {
    const name = this.fields.policy.value.trim();
    const policy = parsePolicy(this.fields.json.value);
    if (this.#opened) {
      const stored = await unless('NoSuchEntity', readPolicy(this.user, name));
      if (stored && formatPolicy(stored) !== this.#opened.text) {
        throw new Error('The policy has changed since it was loaded. Copy your edits and open it again.');
      }
    } else if ((await listPolicies(this.user)).includes(name) && !confirm(`Replace the existing policy ${name}?`)) {
      return '';
    }
    await writePolicy(this.user, name, policy);
    this.form.hidden = true;
    await this.fill();
    return 'Policy saved. It takes effect within five seconds.';
  }
}
