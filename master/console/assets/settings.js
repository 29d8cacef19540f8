// A bucket's settings. Each card loads on its own, so a key sees those that it may read.

import { showAccess } from './access.js';
import { showCors } from './cors.js';
import { badge, loadCard, onSubmit, openView } from './dom.js';
import { showEvents } from './events.js';
import { showLifecycle } from './lifecycle.js';
import { call, unless, versioningOf } from './s3.js';
import { showQuota } from './usage.js';
import { showWebsite } from './website.js';
import { node, serialize, setText, textOf } from './xml.js';

const DEFAULT_ENCRYPTION = 'ApplyServerSideEncryptionByDefault';

export function showSettings({ bucket }) {
  const view = openView('settings-view');
  showQuota(view.querySelector('#quota'), bucket);
  showVersioning(view.querySelector('#versioning'), bucket);
  showEncryption(view.querySelector('#encryption'), bucket);
  showAccess(view, bucket, showWebsite(view.querySelector('#website'), bucket));
  showCors(view.querySelector('#cors'), bucket);
  showLifecycle(view.querySelector('#lifecycle'), bucket);
  showEvents(view.querySelector('#subscriptions'), bucket);
}

function showVersioning(card, bucket) {
  const [enable, suspend] = card.querySelectorAll('form');
  const fill = async () => {
    const status = await versioningOf(bucket);
    card.querySelector('.state').replaceChildren(badge(status || 'Disabled', status === 'Enabled' ? 'good' : ''));
    enable.hidden = status === 'Enabled';
    suspend.hidden = status !== 'Enabled';
  };
  const save = async status => {
    const body = serialize(node('VersioningConfiguration', node('Status', status)));
    await call('PUT', bucket, { versioning: '' }, { body });
    await fill();
    return `Versioning is ${status.toLowerCase()}.`;
  };
  onSubmit(enable, () => save('Enabled'));
  onSubmit(suspend, () => {
    const question = `Suspend versioning of ${bucket}? Existing versions stay, but new ones are not kept.`;
    return confirm(question) ? save('Suspended') : '';
  });
  loadCard(card, fill);
}

async function readEncryption(bucket) {
  const request = call('GET', bucket, { encryption: '' });
  const stored = await unless('ServerSideEncryptionConfigurationNotFoundError', request);
  return stored ?? node('ServerSideEncryptionConfiguration');
}

/// Changes the default encryption, and keeps the rest of the configuration.
async function writeEncryption(bucket, algorithm, keyId) {
  const configuration = await readEncryption(bucket);
  setText(configuration, ['Rule', DEFAULT_ENCRYPTION, 'SSEAlgorithm'], algorithm);
  setText(configuration, ['Rule', DEFAULT_ENCRYPTION, 'KMSMasterKeyID'], keyId);
  // BucketKeyEnabled means nothing without a default encryption.
  if (configuration.querySelector('Rule > :not(BucketKeyEnabled)')) {
    await call('PUT', bucket, { encryption: '' }, { body: serialize(configuration) });
  } else {
    await call('DELETE', bucket, { encryption: '' });
  }
}

function showEncryption(card, bucket) {
  const form = card.querySelector('form');
  const { algorithm, key } = form.elements;
  const showKeyField = () => { key.closest('label').hidden = algorithm.value !== 'aws:kms'; };
  const fill = async () => {
    const configuration = await readEncryption(bucket);
    algorithm.value = textOf(configuration, 'SSEAlgorithm');
    key.value = textOf(configuration, 'KMSMasterKeyID');
    card.querySelector('.state').replaceChildren(algorithm.value ? badge('Enabled', 'good') : badge('Disabled'));
    showKeyField();
  };
  algorithm.addEventListener('change', showKeyField);
  onSubmit(form, async () => {
    if (!algorithm.value && !confirm(`Store new objects in ${bucket} without encryption by default?`)) return '';
    await writeEncryption(bucket, algorithm.value, algorithm.value === 'aws:kms' ? key.value.trim() : '');
    await fill();
    return 'Default encryption saved.';
  });
  loadCard(card, fill);
}
