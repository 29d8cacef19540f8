// Lifecycle rules. An edit changes only the edited fields of the stored XML, so all other content is kept.

import { addRow, badge, button, count, deleteButton, lines, loadCard, onClick, onSubmit } from './dom.js';
import { describeCoverage, resolvePrefix } from './prefixes.js';
import { call, send, unless, xmlOf } from './s3.js';
import { childOf, node, serialize, setText, textOf } from './xml.js';

/// A part of the configuration that travels as a header.
const MINIMUM_SIZE = 'x-amz-transition-default-minimum-object-size';
const ACTIONS = 'Expiration, NoncurrentVersionExpiration, AbortIncompleteMultipartUpload';

/// The form's fields other than the prefix, with their paths in a rule.
const PATHS = {
  rule: ['ID'],
  status: ['Status'],
  days: ['Expiration', 'Days'],
  markers: ['Expiration', 'ExpiredObjectDeleteMarker'],
  noncurrent: ['NoncurrentVersionExpiration', 'NoncurrentDays'],
  newer: ['NoncurrentVersionExpiration', 'NewerNoncurrentVersions'],
  uploads: ['AbortIncompleteMultipartUpload', 'DaysAfterInitiation'],
};

const fieldOf = (rule, name) => textOf(rule, name === 'prefix' ? 'Prefix' : PATHS[name].join(' > '));
const valueOf = field => field.type === 'checkbox' && !field.checked ? '' : field.value;

async function readConfiguration(bucket) {
  const response = await unless('NoSuchLifecycleConfiguration', send('GET', bucket, { lifecycle: '' }));
  if (!response) return { rules: [], minimumSize: null };
  const xml = await xmlOf(response);
  return { rules: [...xml.querySelectorAll('Rule')], minimumSize: response.headers.get(MINIMUM_SIZE) };
}

/// Edits the stored rules, which may be newer than those that are shown.
async function changeRules(bucket, edit) {
  const { rules, minimumSize } = await readConfiguration(bucket);
  const edited = edit(rules);
  if (edited.length) {
    const body = serialize(node('LifecycleConfiguration', ...edited));
    await call('PUT', bucket, { lifecycle: '', [MINIMUM_SIZE]: minimumSize }, { body });
  } else {
    await call('DELETE', bucket, { lifecycle: '' });
  }
}

function setPrefix(rule, prefix) {
  const existing = rule.querySelector('Prefix');
  if (existing) {
    existing.textContent = prefix;
    return;
  }
  const filter = childOf(rule, 'Filter') ?? rule.appendChild(node('Filter'));
  // A filter has one condition, or an And of several.
  if (filter.children.length && !childOf(filter, 'And')) filter.append(node('And', ...filter.children));
  (childOf(filter, 'And') ?? filter).prepend(node('Prefix', prefix));
}

/// `changes` are [field name, value].
function applyChanges(rule, changes) {
  for (const [name, value] of changes) {
    if (name === 'prefix') setPrefix(rule, value);
    else setText(rule, PATHS[name], value);
  }
  if (!rule.querySelector(ACTIONS)) throw new Error('A rule needs at least one action.');
  return rule;
}

/// The conditions that the form has no fields for.
function otherConditionsOf(rule) {
  const conditions = [...rule.querySelectorAll('Tag')].map(tag => `Tag ${textOf(tag, 'Key')}=${textOf(tag, 'Value')}`);
  const [above, below] = [textOf(rule, 'ObjectSizeGreaterThan'), textOf(rule, 'ObjectSizeLessThan')];
  if (above) conditions.push(`Larger than ${bytes(+above)}`);
  if (below) conditions.push(`Smaller than ${bytes(+below)}`);
  return conditions;
}

function scopeOf(rule) {
  const prefix = fieldOf(rule, 'prefix');
  const conditions = [...prefix ? [`Prefix ${prefix}`] : [], ...otherConditionsOf(rule)];
  return conditions.length ? conditions : ['All objects'];
}

function actionsOf(rule) {
  const after = name => `after ${count(+fieldOf(rule, name), 'day')}`;
  const date = textOf(rule, 'Expiration > Date');
  const retained = fieldOf(rule, 'newer') && `, except the newest ${fieldOf(rule, 'newer')}`;
  const noncurrent = fieldOf(rule, 'noncurrent') ? after('noncurrent') : retained && 'of any age';
  return [
    fieldOf(rule, 'days') && `Expire objects ${after('days')}`,
    date && `Expire objects from ${date.slice(0, 10)}`,
    noncurrent && `Delete noncurrent versions ${noncurrent}${retained}`,
    fieldOf(rule, 'markers') === 'true' && 'Delete expired delete markers',
    fieldOf(rule, 'uploads') && `Abort incomplete uploads ${after('uploads')}`,
  ].filter(Boolean);
}

class LifecycleCard {
  /// The rule in the form, or null for a new one.
  #rule = null;
  /// The value of each field before it was edited.
  #initial = new Map();

  constructor(card, bucket) {
    this.card = card;
    this.bucket = bucket;
    this.form = card.querySelector('form');
    onClick(card.querySelector('[name=add]'), () => this.#edit(null));
    card.querySelector('[name=cancel]').addEventListener('click', () => { this.form.hidden = true; });
    onSubmit(this.form, () => this.#save());
  }

  async fill() {
    const { rules } = await readConfiguration(this.bucket);
    this.card.querySelector('tbody').replaceChildren();
    rules.forEach(rule => this.#addRule(rule));
    this.card.querySelector('.scroll').hidden = !rules.length;
  }

  #addRule(rule) {
    const id = fieldOf(rule, 'rule');
    const status = fieldOf(rule, 'status');
    const remove = deleteButton(`Delete the lifecycle rule ${id}?`, async () => {
      await changeRules(this.bucket, rules => rules.filter(other => fieldOf(other, 'rule') !== id));
      await this.fill();
    });
    const cells = [id, badge(status, status === 'Enabled' ? 'good' : ''), lines(scopeOf(rule)), lines(actionsOf(rule))];
    addRow(this.card.querySelector('tbody'), cells, [button('Edit', () => this.#edit(rule)), remove]);
  }

  #edit(rule) {
    this.#rule = rule;
    this.#initial.clear();
    this.form.reset();
    for (const field of this.form.querySelectorAll('input, select')) {
      if (rule && field.type === 'checkbox') field.checked = fieldOf(rule, field.name) === 'true';
      else if (rule) field.value = fieldOf(rule, field.name);
      this.#initial.set(field, rule ? valueOf(field) : '');
    }
    const date = textOf(rule, 'Expiration > Date');
    const kept = [...rule ? otherConditionsOf(rule) : [], ...date ? [`Expiration date ${date.slice(0, 10)}`] : []];
    this.form.querySelector('.kept').textContent = kept.length ? `Kept unchanged: ${kept.join('; ')}.` : '';
    this.form.elements.days.disabled = Boolean(date);
    this.form.hidden = false;
    this.form.elements.rule.focus();
  }

  async #save() {
    const { prefix } = this.form.elements;
    if (prefix.value !== this.#initial.get(prefix)) prefix.value = await resolvePrefix(this.bucket, prefix.value);
    const edited = [...this.#initial].filter(([field, initial]) => valueOf(field) !== initial);
    const changes = edited.map(([field]) => [field.name, valueOf(field)]);
    const shown = this.#rule;
    const rule = applyChanges(shown?.cloneNode(true) ?? node('Rule', node('Filter')), changes);
    const coverage = await describeCoverage(this.bucket, fieldOf(rule, 'prefix'));
    const question = ['Apply this rule to existing and future objects?', coverage, '', ...scopeOf(rule), ...actionsOf(rule)];
    if (fieldOf(rule, 'status') === 'Enabled' && !confirm(question.join('\n'))) return '';
    await changeRules(this.bucket, rules => {
      if (!shown) return [...rules, rule];
      const index = rules.findIndex(stored => stored.isEqualNode(shown));
      if (index < 0) throw new Error('The rule has changed since it was loaded. Reload the page.');
      return rules.with(index, rule);
    });
    this.form.hidden = true;
    await this.fill();
    return `Lifecycle rule saved. ${coverage}`;
  }
}

export function showLifecycle(card, bucket) {
  const lifecycle = new LifecycleCard(card, bucket);
  loadCard(card, () => lifecycle.fill());
}
