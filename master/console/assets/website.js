// A bucket's static website. The form edits its documents or its redirect, and keeps its routing rules.

import { badge, count, element, faint, loadCard, onSubmit } from './dom.js';
import { call, send, unless, xmlOf } from './s3.js';
import { node, serialize, setText, textOf } from './xml.js';

const QUERY = { website: '' };
const USUAL_INDEX = 'index.html';

/// Null without a website. The gateway adds its address, and the status that a visitor gets for the home page.
async function readWebsite(bucket) {
  const response = await unless('NoSuchWebsiteConfiguration', send('GET', bucket, QUERY));
  return response && {
    configuration: await xmlOf(response),
    url: response.headers.get('x-dulse-website-url'),
    homeStatus: Number(response.headers.get('x-dulse-website-status')),
  };
}

const countRules = website => website?.configuration.querySelectorAll('RoutingRule').length ?? 0;

function addressOf({ url }) {
  if (!url) return faint('This server has no website port. Start it with --s3-website PORT.');
  return element('a', { href: url, target: '_blank', rel: 'noopener noreferrer' }, url);
}

function homeWarning({ configuration, homeStatus }) {
  const index = textOf(configuration, 'Suffix');
  if (homeStatus === 403) return `Visitors are denied: ${index} is not public. Allow public download under Access.`;
  if (homeStatus === 404) return `Visitors get no home page: the bucket has no public object ${index}.`;
  return homeStatus >= 400 ? `Visitors get status ${homeStatus} for the home page.` : '';
}

/// `stored` may be newer than what the form was filled with.
function configurationOf({ mode, index, error, host, protocol }, stored) {
  const configuration = node('WebsiteConfiguration');
  if (mode.value === 'redirect') {
    if (!host.value.trim()) throw new Error('A redirect needs a host name.');
    setText(configuration, ['RedirectAllRequestsTo', 'HostName'], host.value.trim());
    setText(configuration, ['RedirectAllRequestsTo', 'Protocol'], protocol.value);
  } else {
    setText(configuration, ['IndexDocument', 'Suffix'], index.value || USUAL_INDEX);
    setText(configuration, ['ErrorDocument', 'Key'], error.value);
    configuration.append(...stored?.configuration.querySelectorAll('RoutingRules') ?? []);
  }
  return configuration;
}

/// Null if the change loses nothing that the form does not show.
function questionFor(bucket, mode, stored) {
  const rules = countRules(stored) ? ` This deletes its ${count(countRules(stored), 'routing rule')}.` : '';
  if (!mode) return stored && `Stop serving ${bucket} as a website?${rules}`;
  return mode === 'redirect' && rules ? `Redirect all requests for ${bucket}?${rules}` : null;
}

/// Returns a function that shows again what visitors get, and leaves the form alone.
export function showWebsite(card, bucket) {
  const form = card.querySelector('form');
  const fields = form.elements;
  const showFields = () => {
    for (const one of form.querySelectorAll('[data-mode]')) one.hidden = one.dataset.mode !== fields.mode.value;
  };
  const describe = website => {
    card.querySelector('.state').replaceChildren(website ? badge('Enabled', 'good') : badge('Disabled'));
    card.querySelector('.address').replaceChildren(website ? addressOf(website) : '');
    card.querySelector('.home').textContent = website ? homeWarning(website) : '';
    const rules = countRules(website);
    form.querySelector('.kept').textContent = rules ? `Kept unchanged: ${count(rules, 'routing rule')}.` : '';
  };
  const fill = async () => {
    const website = await readWebsite(bucket);
    const text = selector => textOf(website?.configuration, selector);
    fields.index.value = text('IndexDocument > Suffix');
    fields.error.value = text('ErrorDocument > Key');
    fields.host.value = text('RedirectAllRequestsTo > HostName');
    fields.protocol.value = text('RedirectAllRequestsTo > Protocol');
    fields.mode.value = website ? (fields.host.value ? 'redirect' : 'pages') : '';
    describe(website);
    showFields();
  };
  fields.mode.addEventListener('change', showFields);
  onSubmit(form, async () => {
    const stored = await readWebsite(bucket);
    const question = questionFor(bucket, fields.mode.value, stored);
    if (question && !confirm(question)) return '';
    if (fields.mode.value) await call('PUT', bucket, QUERY, { body: serialize(configurationOf(fields, stored)) });
    else await call('DELETE', bucket, QUERY);
    await fill();
    return fields.mode.value ? 'Website saved.' : 'The bucket has no website.';
  });
  loadCard(card, fill);
  return () => loadCard(card, async () => describe(await readWebsite(bucket)));
}
