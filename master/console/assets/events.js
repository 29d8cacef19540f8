// A bucket's subscriptions to event targets. Adding or deleting one keeps the others as they are stored.

import { addRow, deleteButton, lines, loadCard, onSubmit } from './dom.js';
import { describeCoverage, resolvePrefix } from './prefixes.js';
import { call } from './s3.js';
import { node, serialize, textOf } from './xml.js';

const AWS_ARN = 'arn:aws:sqs:us-east-1:000000000000:';

async function readRules(bucket) {
  const configuration = await call('GET', bucket, { notification: '' });
  return [...configuration.querySelectorAll('QueueConfiguration')];
}

/// Edits the stored rules, which may be newer than those that are shown.
async function changeRules(bucket, edit) {
  const body = serialize(node('NotificationConfiguration', ...edit(await readRules(bucket))));
  await call('PUT', bucket, { notification: '' }, { body });
}

function ruleOf(form) {
  const fields = new FormData(form);
  const destination = fields.get('destination').trim();
  const events = fields.getAll('event').map(name => node('Event', name));
  if (!events.length) throw new Error('Select at least one kind of event.');
  const filters = ['prefix', 'suffix'].map(name =>
    node('FilterRule', node('Name', name), node('Value', fields.get(`key-${name}`))));
  const arn = destination.startsWith('arn:') ? destination : AWS_ARN + destination;
  return node('QueueConfiguration', node('Queue', arn), ...events, node('Filter', node('S3Key', ...filters)));
}

function cellsOf(rule) {
  const [, partition, , , account, resource] = textOf(rule, 'Queue').split(':');
  const events = [...rule.querySelectorAll('Event')].map(event => event.textContent);
  const filters = [...rule.querySelectorAll('FilterRule')].map(filter =>
    `${textOf(filter, 'Name').toLowerCase() === 'prefix' ? 'Prefix' : 'Suffix'} ${textOf(filter, 'Value')}`);
  const [target, format] = partition === 'minio' ? [account, 'MinIO'] : [resource, 'AWS'];
  return [target, format, lines(events), lines(filters.length ? filters : ['All objects'])];
}

export function showEvents(card, bucket) {
  const [body, form] = [card.querySelector('tbody'), card.querySelector('form')];
  const fill = async () => {
    const rules = await readRules(bucket);
    body.replaceChildren();
    for (const rule of rules) {
      const remove = deleteButton(`Stop sending these events to ${textOf(rule, 'Queue')}?`, async () => {
        await changeRules(bucket, stored => stored.filter(other => !other.isEqualNode(rule)));
        await fill();
      });
      addRow(body, cellsOf(rule), [remove]);
    }
    card.querySelector('.scroll').hidden = !rules.length;
  };
  onSubmit(form, async () => {
    const field = form.elements['key-prefix'], prefix = await resolvePrefix(bucket, field.value);
    field.value = prefix;
    const rule = ruleOf(form);
    await changeRules(bucket, stored => [...stored, rule]);
    form.reset();
    await fill();
    return `Subscription saved. ${await describeCoverage(bucket, prefix)}`;
  });
  loadCard(card, fill);
}
