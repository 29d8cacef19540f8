// Policy documents and their presets. Pure. A preset never changes a statement that it could not have written.

const VERSION = '2012-10-17';
const ARN = 'arn:aws:s3:::';
export const ACCOUNT_ARN = 'arn:aws:iam::000000000000';

const LIST_ACTIONS = ['s3:ListBucket', 's3:ListBucketVersions'];
const READ_ACTIONS = [
  's3:GetObject', 's3:GetObjectVersion', 's3:GetObjectTagging', 's3:GetObjectVersionTagging', 's3:GetObjectRetention',
  's3:GetObjectLegalHold',
];
const WRITE_ACTIONS = [
  's3:PutObject', 's3:PutObjectTagging', 's3:DeleteObject', 's3:AbortMultipartUpload', 's3:ListMultipartUploadParts',
];

/// A trust policy that admits the users whose own policies allow them `sts:AssumeRole` on the role.
export const ACCOUNT_TRUST = {
  Version: VERSION,
  Statement: [{ Effect: 'Allow', Principal: { AWS: `${ACCOUNT_ARN}:root` }, Action: 'sts:AssumeRole' }],
};

export const formatPolicy = policy => JSON.stringify(policy, null, 2);

export function parsePolicy(text) {
  let policy;
  try {
    policy = JSON.parse(text);
  } catch (error) {
    throw new Error(`The policy is not valid JSON: ${error.message}`);
  }
  const duplicate = duplicateMember(text);
  if (duplicate) throw new Error(`The policy has ${duplicate} twice in one object. Combine the two.`);
  return policy;
}

/// The first name that an object in valid JSON has twice. JSON.parse would drop the earlier member.
function duplicateMember(text) {
  const objects = [];
  for (const [token, string, colon] of text.matchAll(/("(?:[^"\\]|\\.)*")\s*(:)?|[{}]/g)) {
    if (token === '{') objects.push(new Set());
    if (token === '}') objects.pop();
    if (!colon) continue;
    const name = JSON.parse(string);
    if (objects.at(-1).has(name)) return string;
    objects.at(-1).add(name);
  }
  return null;
}

/// A pattern for all keys with a prefix, in which wildcards and variables are literal.
const patternOf = prefix => prefix.replace(/[*?$]/g, character => '${' + character + '}') + '*';

/// A prefix as people type it, such as `/photos/*` or `s3://bucket/photos/`, as the start of keys.
export function tidyPrefix(text, bucket) {
  const path = text.trimStart(), url = `s3://${bucket}/`;
  const prefix = `${path}/`.startsWith(url) ? path.slice(url.length) : path;
  return prefix.replace(/^\/+|\*+$/g, '');
}

/// A bucket as people type it, such as `s3://Photos/`.
export const tidyBucket = text => text.trim().replace(/^s3:\/\/|\/$/gi, '').toLowerCase();

/// The inverse of `patternOf`, or null for any other pattern.
function prefixOf(pattern) {
  const prefix = pattern.slice(0, -1).replace(/\$\{([*?$])\}/g, '$1');
  return patternOf(prefix) === pattern ? prefix : null;
}

/// The policy for `read-only`, `read-write` or `administrator`.
export function userPolicy(preset, bucket, prefix) {
  const allow = (Action, Resource, Condition) => ({ Effect: 'Allow', Action, Resource, Condition });
  if (preset === 'administrator') return { Version: VERSION, Statement: [allow('*', '*')] };
  const canWrite = preset === 'read-write';
  const bucketActions = ['s3:GetBucketLocation', 's3:GetBucketVersioning'];
  // These two reveal what is outside a prefix.
  if (!prefix) bucketActions.push('s3:GetBucketUsage');
  if (canWrite && !prefix) bucketActions.push('s3:ListBucketMultipartUploads');
  const withinPrefix = prefix ? { StringLike: { 's3:prefix': patternOf(prefix) } } : undefined;
  const Statement = [
    allow(bucketActions, ARN + bucket),
    allow(LIST_ACTIONS, ARN + bucket, withinPrefix),
    allow(canWrite ? [...READ_ACTIONS, ...WRITE_ACTIONS] : READ_ACTIONS, `${ARN}${bucket}/${patternOf(prefix)}`),
  ];
  return { Version: VERSION, Statement };
}

export const statementsOf = policy => [policy?.Statement ?? []].flat();

/// The value of an element that has exactly one, with or without a list around it.
const single = value => [value].flat().length === 1 ? [value].flat()[0] : undefined;

/// The prefix that a statement lets anyone download, or null if it does anything else or more.
export function publicPrefixOf(statement, bucket) {
  const { Sid, Effect, Principal, Action, Resource, ...others } = statement;
  const isAnyone = Principal === '*' || (Object.keys(Principal ?? {}).length === 1 && single(Principal.AWS) === '*');
  const isDownload = Effect === 'Allow' && single(Action) === 's3:GetObject' && !Object.keys(others).length;
  const start = `${ARN}${bucket}/`;
  if (!isAnyone || !isDownload || !single(Resource)?.startsWith(start)) return null;
  return prefixOf(single(Resource).slice(start.length));
}

/// `policy` is null for a bucket without one.
export function withPublicPrefix(policy, bucket, prefix) {
  const statements = statementsOf(policy);
  if (statements.some(statement => publicPrefixOf(statement, bucket) === prefix)) return policy;
  if (policy && policy.Version !== VERSION && /[*?$]/.test(prefix)) {
    throw new Error(`A prefix with *, ? or $ requires a bucket policy of Version ${VERSION}.`);
  }
  const Resource = `${ARN}${bucket}/${patternOf(prefix)}`;
  const added = { Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource };
  return { ...policy ?? { Version: VERSION }, Statement: [...statements, added] };
}

/// Without one public prefix, or without all if none is given. Null if no statement remains.
export function withoutPublicPrefix(policy, bucket, prefix) {
  const Statement = statementsOf(policy).filter(statement => {
    const found = publicPrefixOf(statement, bucket);
    return found === null || (prefix !== undefined && found !== prefix);
  });
  return Statement.length ? { ...policy, Statement } : null;
}
