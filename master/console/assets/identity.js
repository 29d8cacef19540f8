// The page of a user, group or role: its policies, and its keys, members or trust policy.

import { showKeys } from './access-keys.js';
import { $, addRow, button, dateOf, element, load, loadCard, onSubmit, openView } from './dom.js';
import {
  listAttached, listGroupsOf, listIdentities, listManagedPolicies, listMembers, readIdentity, setAttached, setMember,
  writeTrust,
} from './iam.js';
import { formatPolicy, parsePolicy } from './policies.js';
import { CHANGED, showInlinePolicies } from './policy-lists.js';
import { identityHref } from './routes.js';

function describe({ created, isDisabled, permissions, description, groupMapping, notices }) {
  const facts = [
    `Created ${dateOf(created)}.`,
    isDisabled && 'Disabled.',
    permissions && `Built-in permissions: ${permissions}.`,
    ...groupMapping.map(([theirs, ours]) => `The provider's group "${theirs}" joins ${ours}.`),
    ...notices.map(notice => `Notice: ${notice}.`),
    description,
  ];
  return facts.filter(Boolean).join(' ');
}

export function showIdentity({ kind, name }) {
  const view = openView('identity-view'), identity = { kind, name };
  const addCard = template => view.appendChild($(template).content.firstElementChild.cloneNode(true));
  load(view.querySelector('.notice'), async () => describe(await readIdentity(identity)));
  if (kind === 'Role') showTrust(addCard('trust-card'), identity);
  if (kind === 'Group') showLinks(addCard('links-card'), membersOf(name));
  if (kind === 'User') showLinks(addCard('links-card'), groupsOf(name));
  showLinks(addCard('links-card'), attachmentsOf(identity));
  showInlinePolicies(addCard('policies-card'), identity);
  if (kind === 'User') showKeys(addCard('keys-card'), name);
}

const membersOf = group => ({
  id: 'members',
  title: 'Members',
  hint: 'Those who sign in with a provider join by their claim, and are not listed.',
  labels: ['User name', 'Add user', 'Remove'],
  list: () => listMembers(group),
  candidates: () => listIdentities('User'),
  hrefOf: name => identityHref({ kind: 'User', name }),
  set: (user, isMember) => setMember(group, user, isMember),
  question: user => `Remove ${user} from the group ${group}?`,
});

const groupsOf = user => ({
  id: 'groups',
  title: 'Groups',
  hint: 'The policies of its groups apply to a user, as do its own policies and built-in permissions.',
  labels: ['Group name', 'Add to group', 'Remove'],
  list: () => listGroupsOf(user),
  candidates: () => listIdentities('Group'),
  hrefOf: name => identityHref({ kind: 'Group', name }),
  set: (group, isMember) => setMember(group, user, isMember),
  question: group => `Remove ${user} from the group ${group}?`,
});

const attachmentsOf = identity => ({
  id: 'attached',
  title: 'Managed policies',
  hint: 'A change to a managed policy applies wherever it is attached.',
  labels: ['Policy name', 'Attach policy', 'Detach'],
  list: () => listAttached(identity),
  candidates: listManagedPolicies,
  hrefOf: name => identityHref({ kind: 'Policy', name }),
  set: (policy, isAttached) => setAttached(identity, policy, isAttached),
  question: policy => `Detach the policy ${policy} from ${identity.name}?`,
});

/// A list of names, to which one can be added.
function showLinks(card, { id, title, hint, labels, list, candidates, hrefOf, set, question }) {
  const [form, body, suggestions] = ['form', 'tbody', 'datalist'].map(selector => card.querySelector(selector));
  const field = form.elements.name, [fieldLabel, addLabel, removeLabel] = labels;
  card.id = id;
  card.querySelector('h2').textContent = title;
  card.querySelector('p.faint').textContent = hint;
  field.before(fieldLabel);
  form.querySelector('button').textContent = addLabel;
  suggestions.id = `${id}-names`;
  field.setAttribute('list', suggestions.id);

  const addName = name => addRow(body, [element('a', { href: hrefOf(name) }, name)], [button(removeLabel, async () => {
    if (!confirm(question(name))) return;
    await set(name, false);
    await fill();
  })]);
  const fill = async () => {
    const names = await list();
    body.replaceChildren();
    names.forEach(addName);
    card.querySelector('.scroll').hidden = !names.length;
  };
  // A key that may not list the names can still type one.
  const suggest = async () => {
    const found = await candidates().catch(() => []);
    suggestions.append(...found.map(({ name }) => new Option(name)));
  };
  field.addEventListener('focus', suggest, { once: true });
  onSubmit(form, async () => {
    await set(field.value.trim(), true);
    form.reset();
    await fill();
  });
  loadCard(card, fill);
}

function showTrust(card, role) {
  const form = card.querySelector('form');
  const read = async () => formatPolicy((await readIdentity(role)).trust);
  let loaded;
  const fill = async () => { form.elements.json.value = loaded = await read(); };
  onSubmit(form, async () => {
    const policy = parsePolicy(form.elements.json.value);
    if (await read() !== loaded) throw new Error(CHANGED);
    await writeTrust(role.name, policy);
    await fill();
    return 'Trust policy saved. It applies to new sessions.';
  });
  loadCard(card, fill);
}
