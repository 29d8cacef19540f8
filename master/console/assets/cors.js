// CORS rules. An edit changes only the edited fields of the stored XML, so all other content is kept.
//
// No rule can lock the console out: it sends only presigned requests, which the gateway allows from every origin.

import { addRow, button, count, deleteButton, faint, lines, loadCard, onClick, onSubmit } from './dom.js';
import { call, unless } from './s3.js';
import { node, serialize, textOf } from './xml.js';

/// The form's controls are named after the elements of a rule.
const FIELDS = ['ID', 'AllowedOrigin', 'AllowedMethod', 'AllowedHeader', 'ExposeHeader', 'MaxAgeSeconds'];
const HEADER_NAME = /^[\w!#$%&'*+.^`|~-]+$/;
/// A scheme and a host with an optional port. A wildcard may stand for the scheme too.
const ORIGIN = /^([a-z*][a-z\d+.*-]*:\/\/[a-z\d_.:*[\]-]+|\*[a-z\d_.:-]*|null)$/;
const DEFAULT_PORT = /^(http:.*:80|https:.*:443)$/;
const LAST_RULE = ' It is the last one, so the default of the server will apply, which may allow every origin.';

const valuesOf = (rule, name) => [...rule.querySelectorAll(name)].map(child => child.textContent);

async function readRules(bucket) {
  const configuration = await unless('NoSuchCORSConfiguration', call('GET', bucket, { cors: '' }));
  return configuration ? [...configuration.children] : [];
}

/// Edits the stored rules, which may be newer than those that are shown.
async function changeRules(bucket, edit) {
  const rules = edit(await readRules(bucket));
  if (rules.length) await call('PUT', bucket, { cors: '' }, { body: serialize(node('CORSConfiguration', ...rules)) });
  else await call('DELETE', bucket, { cors: '' });
}

/// Where a shown rule is stored now. Rules need no ID, and two may be equal, so its former position comes first.
function positionOf({ rule, position }, stored) {
  if (stored[position]?.isEqualNode(rule)) return position;
  const found = stored.findIndex(other => other.isEqualNode(rule));
  if (found < 0) throw new Error('The rule has changed since it was loaded. Reload the page.');
  return found;
}

/// Refuses what the server would store, but what could never match a browser's request.
function checkEntry(name, entry) {
  if (name !== 'AllowedOrigin') {
    if (!HEADER_NAME.test(entry)) throw new Error(`"${entry}" is not a header name. Enter one per line.`);
  } else if (!ORIGIN.test(entry) || DEFAULT_PORT.test(entry)) {
    throw new Error(`"${entry}" is not an origin. Enter one per line, like https://app.example.com: `
      + 'in lowercase, and without a path, a final slash or the default port.');
  }
}

/// The lines of a field. Those that are already stored stay exactly as they are.
function entriesOf({ name, value }, stored) {
  const entries = value.split('\n').map(line => stored.includes(line) ? line : line.trim()).filter(Boolean);
  entries.filter(entry => !stored.includes(entry)).forEach(entry => checkEntry(name, entry));
  return entries;
}

function cellsOf(rule) {
  const list = name => valuesOf(rule, name).join(', ');
  const maxAge = textOf(rule, 'MaxAgeSeconds');
  const headers = [
    list('AllowedHeader') && `Allow ${list('AllowedHeader')}`,
    list('ExposeHeader') && `Expose ${list('ExposeHeader')}`,
  ];
  return [
    textOf(rule, 'ID') || faint('No name'),
    lines(valuesOf(rule, 'AllowedOrigin')),
    list('AllowedMethod'),
    headers.some(Boolean) ? lines(headers.filter(Boolean)) : '',
    maxAge && count(+maxAge, 'second'),
  ];
}

class CorsCard {
  /// The rule in the form with its position, or null for a new one.
  #shown = null;
  /// The form's data before it was edited.
  #initial;

  constructor(card, bucket) {
    this.card = card;
    this.bucket = bucket;
    this.form = card.querySelector('form');
    this.methods = [...this.form.elements.AllowedMethod];
    onClick(card.querySelector('[name=add]'), () => this.#edit(null));
    card.querySelector('[name=cancel]').addEventListener('click', () => { this.form.hidden = true; });
    onSubmit(this.form, () => this.#save());
  }

  async fill() {
    const rules = await readRules(this.bucket);
    this.card.querySelector('tbody').replaceChildren();
    rules.forEach((rule, position) => this.#addRule({ rule, position }, rules.length === 1));
    this.card.querySelector('.scroll').hidden = !rules.length;
  }

  #addRule(shown, isLast) {
    const origins = valuesOf(shown.rule, 'AllowedOrigin').join(', ');
    const remove = deleteButton(`Delete the CORS rule for ${origins}?${isLast ? LAST_RULE : ''}`, async () => {
      await changeRules(this.bucket, rules => rules.toSpliced(positionOf(shown, rules), 1));
      if (this.#shown?.rule.isEqualNode(shown.rule)) this.form.hidden = true;
      await this.fill();
    });
    addRow(this.card.querySelector('tbody'), cellsOf(shown.rule), [button('Edit', () => this.#edit(shown)), remove]);
  }

  /// The methods that the form has no checkbox for.
  #otherMethodsOf(rule) {
    return valuesOf(rule, 'AllowedMethod').filter(method => !this.methods.some(box => box.value === method));
  }

  #edit(shown) {
    this.#shown = shown;
    this.form.reset();
    if (shown) this.#fillForm(shown.rule);
    this.#initial = shown ? new FormData(this.form) : new FormData();
    const kept = shown ? this.#otherMethodsOf(shown.rule) : [];
    this.form.querySelector('.kept').textContent = kept.length ? `Kept unchanged: ${kept.join(', ')}.` : '';
    this.form.hidden = false;
    this.form.elements.AllowedOrigin.focus();
  }

  #fillForm(rule) {
    for (const field of this.form.querySelectorAll('input, textarea')) {
      const values = valuesOf(rule, field.name);
      if (field.type === 'checkbox') field.checked = values.includes(field.value);
      else field.value = values.join('\n');
    }
  }

  #enteredValues(name, rule) {
    if (name === 'AllowedMethod') {
      return [...this.methods.filter(box => box.checked).map(box => box.value), ...this.#otherMethodsOf(rule)];
    }
    const field = this.form.elements[name];
    if (field.type === 'textarea') return entriesOf(field, valuesOf(rule, name));
    return field.value ? [field.type === 'number' ? field.valueAsNumber : field.value] : [];
  }

  #editedRule() {
    const rule = this.#shown?.rule.cloneNode(true) ?? node('CORSRule');
    const entered = new FormData(this.form);
    const isEdited = name => entered.getAll(name).join() !== this.#initial.getAll(name).join();
    for (const name of FIELDS.filter(isEdited)) {
      const values = this.#enteredValues(name, rule);
      rule.querySelectorAll(name).forEach(child => child.remove());
      rule.append(...values.map(value => node(name, value)));
    }
    if (!rule.querySelector('AllowedOrigin')) throw new Error('A rule needs at least one origin.');
    if (!rule.querySelector('AllowedMethod')) throw new Error('A rule needs at least one method.');
    return rule;
  }

  async #save() {
    const [shown, rule] = [this.#shown, this.#editedRule()];
    await changeRules(this.bucket, rules => shown ? rules.with(positionOf(shown, rules), rule) : [...rules, rule]);
    this.form.hidden = true;
    await this.fill();
    return 'CORS rule saved.';
  }
}

export function showCors(card, bucket) {
  const cors = new CorsCard(card, bucket);
  loadCard(card, () => cors.fill());
}
