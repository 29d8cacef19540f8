// The IAM query API. An identity is `{ kind, name }`, where the kind is `User`, `Group` or `Role`, as in the names
// of IAM's actions.

import { ACCOUNT_ARN } from './policies.js';
import { call } from './s3.js';
import { utf8 } from './sha256.js';
import { textOf } from './xml.js';

/// The server's limit. It is checked here because a URL that is too long fails without a readable response.
const MAX_POLICY_BYTES = 20 * 1024;

export const iam = (Action, parameters) => call('POST', '', { Action, Version: '2010-05-08', ...parameters });

async function listAll(action, parameters, list) {
  const members = [];
  let Marker = null;
  do {
    const xml = await iam(action, { ...parameters, Marker });
    members.push(...xml.querySelectorAll(`${list} > member`));
    Marker = textOf(xml, 'IsTruncated') === 'true' ? textOf(xml, 'Marker') : null;
  } while (Marker);
  return members;
}

/// For an action on an identity, with `*` in place of its kind.
const about = ({ kind, name }, action, parameters) =>
  [action.replace('*', kind), { [`${kind}Name`]: name, ...parameters }];

const listNames = async (action, parameters, list, selector) =>
  (await listAll(action, parameters, list)).map(member => selector ? textOf(member, selector) : member.textContent);

const documentOf = (xml, selector) => JSON.parse(decodeURIComponent(textOf(xml, selector) || 'null'));

function textOfPolicy(policy) {
  const text = JSON.stringify(policy);
  if (utf8(text).length > MAX_POLICY_BYTES) throw new Error('A policy must not exceed 20 KiB. Split it into several.');
  return text;
}

const MAPPING_TAG = 'dulse:group:';

function identityOf(kind, xml) {
  const tags = [...xml.querySelectorAll('Tags > member')].map(tag => [textOf(tag, 'Key'), textOf(tag, 'Value')]);
  return {
    kind,
    name: textOf(xml, `${kind}Name`),
    created: textOf(xml, 'CreateDate'),
    isDisabled: textOf(xml, 'Status') === 'Disabled',
    permissions: textOf(xml, 'Permissions'),
    description: textOf(xml, 'Description'),
    trust: documentOf(xml, 'AssumeRolePolicyDocument'),
    groupMapping: tags.filter(([key]) => key.startsWith(MAPPING_TAG)).map(([key, group]) => [key.slice(MAPPING_TAG.length), group]),
    notices: [...xml.querySelectorAll('Notice')].map(notice => notice.textContent),
  };
}

function keyOf(xml) {
  return {
    id: textOf(xml, 'AccessKeyId'),
    secret: textOf(xml, 'SecretAccessKey'),
    isActive: textOf(xml, 'Status') === 'Active',
    created: textOf(xml, 'CreateDate'),
    expires: textOf(xml, 'Expiration'),
  };
}

export async function listIdentities(kind) {
  const members = await listAll(`List${kind}s`, {}, `${kind}s`);
  return members.map(member => identityOf(kind, member));
}

export async function readIdentity(identity) {
  const xml = await iam(...about(identity, 'Get*'));
  return identityOf(identity.kind, xml.querySelector(identity.kind));
}

/// Only a role has a `trust` policy.
export function createIdentity(identity, trust) {
  return iam(...about(identity, 'Create*', { AssumeRolePolicyDocument: trust && textOfPolicy(trust) }));
}

export function writeTrust(RoleName, trust) {
  return iam('UpdateAssumeRolePolicy', { RoleName, PolicyDocument: textOfPolicy(trust) });
}

/// Without a name, those of the signed-in user.
export async function listKeys(UserName) {
  const members = await listAll('ListAccessKeys', { UserName }, 'AccessKeyMetadata');
  return members.map(keyOf);
}

export async function createKey(UserName, DurationSeconds) {
  return keyOf(await iam('CreateAccessKey', { UserName, DurationSeconds }));
}

export const listMembers = GroupName => listNames('GetGroup', { GroupName }, 'Users', 'UserName');

export const listGroupsOf = UserName => listNames('ListGroupsForUser', { UserName }, 'Groups', 'GroupName');

export function setMember(GroupName, UserName, isMember) {
  return iam(isMember ? 'AddUserToGroup' : 'RemoveUserFromGroup', { GroupName, UserName });
}

export const listPolicies = identity => listNames(...about(identity, 'List*Policies'), 'PolicyNames');

export async function readPolicy(identity, PolicyName) {
  return documentOf(await iam(...about(identity, 'Get*Policy', { PolicyName })), 'PolicyDocument');
}

export function writePolicy(identity, PolicyName, policy) {
  return iam(...about(identity, 'Put*Policy', { PolicyName, PolicyDocument: textOfPolicy(policy) }));
}

export const deletePolicy = (identity, PolicyName) => iam(...about(identity, 'Delete*Policy', { PolicyName }));

/// The server also finds a built-in policy under this account.
const policyArn = name => `${ACCOUNT_ARN}:policy/${name}`;

/// The built-in ones last.
export async function listManagedPolicies() {
  const policies = (await listAll('ListPolicies', {}, 'Policies')).map(xml => ({
    name: textOf(xml, 'PolicyName'),
    isBuiltIn: textOf(xml, 'Arn').startsWith('arn:aws:iam::aws:'),
    dialect: textOf(xml, 'Dialect'),
    attachments: textOf(xml, 'AttachmentCount'),
  }));
  return policies.sort((a, b) => a.isBuiltIn - b.isBuiltIn);
}

export async function readManagedPolicy(name) {
  const PolicyArn = policyArn(name);
  const VersionId = textOf(await iam('GetPolicy', { PolicyArn }), 'DefaultVersionId');
  return documentOf(await iam('GetPolicyVersion', { PolicyArn, VersionId }), 'Document');
}

export function writeManagedPolicy(PolicyName, policy, exists) {
  const PolicyDocument = textOfPolicy(policy);
  if (!exists) return iam('CreatePolicy', { PolicyName, PolicyDocument });
  return iam('CreatePolicyVersion', { PolicyArn: policyArn(PolicyName), PolicyDocument, SetAsDefault: true });
}

export const deleteManagedPolicy = name => iam('DeletePolicy', { PolicyArn: policyArn(name) });

/// The identities that a managed policy is attached to.
export async function listHolders(policy) {
  const lists = ':is(PolicyUsers, PolicyGroups, PolicyRoles)';
  const members = await listAll('ListEntitiesForPolicy', { PolicyArn: policyArn(policy) }, lists);
  const names = members.map(member => member.firstElementChild);
  return names.map(name => ({ kind: name.localName.replace('Name', ''), name: name.textContent }));
}

export function listAttached(identity) {
  return listNames(...about(identity, 'ListAttached*Policies'), 'AttachedPolicies', 'PolicyName');
}

export function setAttached(identity, policy, isAttached) {
  return iam(...about(identity, isAttached ? 'Attach*Policy' : 'Detach*Policy', { PolicyArn: policyArn(policy) }));
}

/// With its keys, memberships and policies, or not at all. The server refuses a group that has members.
export const deleteIdentity = identity => iam(...about(identity, 'Delete*', { Force: true }));
