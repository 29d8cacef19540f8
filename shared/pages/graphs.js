// The graphs of the last hour or day. The time axis runs from the first sample in that span to the server's
// present time, and a graph or line with nothing to show is left out.

import { highest, intervalsOf, last, mean, median, pointsOf } from './graph-points.js';

const REFRESH_MS = 5000, LIMIT_MS = 10000;

/// In seconds: the length, and the distance of samples.
const SPANS = { hour: { secs: 3600, sample: 5 }, day: { secs: 86400, sample: 60 } };
/// In seconds: the possible distances of points and of labels. The shortest axis has two labels.
const STEPS = [10, 15, 30, 60, 120, 300, 600], LABELS = [60, 120, 300, 600, 900, 1800, 3600, 7200, 10800, 21600, 43200];
const MIN_SECS = 120, MAX_POINTS = 144;
const POWERS_OF_TWO = Array.from({ length: 70 }, (_, power) => 2 ** (power - 10));

const count = value => value.toLocaleString('en', { maximumSignificantDigits: value < 10 ? 2 : 3 });
const millis = value => value >= 1000 ? `${count(value / 1000)} s` : `${count(value)} ms`;
const clock = secs => new Date(secs * 1000).toLocaleTimeString([], { hour: '2-digit', minute: '2-digit', hourCycle: 'h23' });
const color = name => getComputedStyle(document.documentElement).getPropertyValue(`--${name}`).trim();

const hasActivity = points => points.some(value => value > 0);
const hasChanged = points => new Set(points.filter(value => value !== null)).size > 1;

const REQUESTS = {
  format: count,
  lines: [
    { column: 'reads', label: 'reads', shade: 'reads', combine: mean },
    { column: 'writes', label: 'writes', shade: 'writes', combine: mean },
    // Not everybody can tell red from green.
    { column: 'errors', label: 'errors', shade: 'errors', combine: mean, dash: [5, 3] },
  ],
};
const LATENCY = {
  format: millis,
  isLogarithmic: true,
  lines: [
    { column: 'read_p50', label: 'read', shade: 'reads', combine: median },
    { column: 'read_p99', label: 'p99', shade: 'slow-reads', combine: highest, width: 1 },
    { column: 'write_p50', label: 'write', shade: 'writes', combine: median },
    { column: 'write_p99', label: 'p99', shade: 'slow-writes', combine: highest, width: 1 },
  ],
};
const THROUGHPUT = {
  format: bytes,
  lines: [
    { column: 'read_bytes', label: 'read', shade: 'reads', combine: mean },
    { column: 'write_bytes', label: 'written', shade: 'writes', combine: mean },
  ],
};
const SPACE = {
  format: bytes,
  isWorthShowing: hasChanged,
  lines: [{ column: 'used_bytes', label: 'used', shade: 'reads', combine: last }],
};

const section = document.getElementById('graphs');
const sources = 's3' in section.dataset ? ['history', 's3-history'] : ['history'];
const graphs = [
  { title: 'Volume requests per second', source: 'history', ...REQUESTS },
  { title: 'Volume latency', source: 'history', ...LATENCY },
  { title: 'Bytes per second', source: 'history', ...THROUGHPUT },
  { title: 'S3 requests per second', source: 's3-history', ...REQUESTS },
  { title: 'S3 latency', source: 's3-history', ...LATENCY },
  { title: 'Space used by volumes', source: 'history', ...SPACE },
].filter(graph => sources.includes(graph.source));

/// The name of the chosen span, and what was last loaded.
let chosen = 'hour', loaded = null;

function append(parent, tag, properties = {}) {
  return parent.appendChild(Object.assign(document.createElement(tag), properties));
}

function addFigure(graph) {
  graph.figure = append(section.querySelector('.graphs'), 'figure', { hidden: true });
  graph.time = append(append(graph.figure, 'figcaption', { textContent: graph.title }), 'small');
  graph.legend = append(graph.figure, 'ul', { className: 'legend' });
  graph.place = append(graph.figure, 'div', { className: 'plot' });
  new ResizeObserver(() => graph.plot?.setSize(sizeOf(graph))).observe(graph.place);
}

const sizeOf = ({ place }) => ({ width: place.clientWidth, height: place.clientHeight });

/// The values under the pointer, or else the latest.
function showLegend(graph, { cursor, data, series }) {
  graph.time.textContent = cursor.idx == null ? '' : clock(data[0][cursor.idx]);
  graph.legend.replaceChildren();
  graph.lines.forEach(({ label, shade }, i) => {
    if (!series[i + 1].show) return;
    const value = data[i + 1].at(cursor.idx ?? -1);
    const item = append(graph.legend, 'li', { textContent: `${label} ` });
    item.style.setProperty('--part', `var(--${shade})`);
    append(item, 'b', { textContent: value == null ? '–' : graph.format(value) });
  });
}

/// Values that no line leads to are drawn as points.
const isolated = ({ data }, series) => data[series].flatMap((value, i, all) =>
  value != null && all[i - 1] == null && all[i + 1] == null ? [i] : []);

function seriesOf({ isLogarithmic }, { shade, dash, width = 1.5 }) {
  const stroke = () => color(shade);
  const fill = isLogarithmic ? null : () => `${color(shade)}1a`;
  return { stroke, fill, dash, width, points: { show: false, filter: isolated, fill: stroke, size: 4 } };
}

/// At most four powers of ten.
function decades(_plot, _axis, low, high) {
  const [from, to] = [low, high].map(value => Math.round(Math.log10(value)));
  const stride = Math.ceil((to - from) / 3);
  return Array.from({ length: Math.floor((to - from) / stride) + 1 }, (_, i) => 10 ** (from + i * stride));
}

function optionsOf(graph) {
  const axis = {
    font: '11px system-ui, sans-serif', stroke: () => color('faint'), ticks: { show: false },
    grid: { stroke: () => color('line'), width: 1 },
  };
  const timeAxis = { ...axis, size: 22, space: 48, incrs: LABELS, values: (_, all) => all.map(clock) };
  const valueAxis = { ...axis, size: 54, space: 22, values: (_, all) => all.map(graph.format) };
  if (graph.format === bytes) valueAxis.incrs = POWERS_OF_TWO;
  if (graph.isLogarithmic) Object.assign(valueAxis, { splits: decades, filter: (_, all) => all });
  const decadeOf = value => 10 ** Math.floor(Math.log10(value || 1));
  const logarithmic = { distr: 3, range: (_, low, high) => [decadeOf(low), decadeOf(high) * 10] };
  const linear = { range: (_plot, _low, high) => [0, (high || 1) * 1.1] };
  const updateLegend = plot => showLegend(graph, plot);
  return {
    ...sizeOf(graph),
    padding: [8, 16, 0, 0],
    series: [{}, ...graph.lines.map(line => seriesOf(graph, line))],
    axes: [timeAxis, valueAxis],
    scales: { x: { range: () => [loaded.now - loaded.span.secs, loaded.now] }, y: graph.isLogarithmic ? logarithmic : linear },
    cursor: { y: false, sync: { key: 'graphs' }, drag: { x: false, y: false } },
    legend: { show: false },
    hooks: { draw: [updateLegend], setCursor: [updateLegend] },
  };
}

function draw(graph) {
  const samples = loaded.samples[graph.source], intervals = intervalsOf(samples.at, loaded.span, loaded.now);
  const points = graph.lines.map(({ column, combine }) => pointsOf(samples[column], intervals, combine));
  const areShown = points.map(graph.isWorthShowing ?? hasActivity);
  graph.figure.hidden = !areShown.includes(true);
  if (graph.figure.hidden) return;
  const data = [intervals.map(({ end }) => end), ...points];
  graph.plot ??= new uPlot(optionsOf(graph), data, graph.place);
  areShown.forEach((show, i) => graph.plot.setSeries(i + 1, { show }));
  graph.plot.setData(data);
}

/// Says so if the samples begin within the span, or show no traffic.
function describe() {
  const { since, isPartial } = loaded;
  const isEmpty = graphs.every(({ figure }) => figure.hidden);
  document.getElementById('recorded').textContent = isPartial && !isEmpty ? `since ${clock(since)}` : '';
  const note = document.getElementById('no-traffic');
  note.hidden = !isEmpty;
  note.textContent = `No requests were recorded ${isPartial ? `since ${clock(since)}` : `in the last ${chosen}`}.`;
}

async function load(name) {
  const samples = {};
  let date;
  for (const source of sources) {
    const url = new URL(`${source}.json?span=${name}`, import.meta.url);
    const response = await fetch(url, { cache: 'no-store', signal: AbortSignal.timeout(LIMIT_MS) });
    if (!response.ok) throw new Error(`status ${response.status}`);
    samples[source] = await response.json();
    date = response.headers.get('Date');
  }
  const now = (Date.parse(date) || Date.now()) / 1000, whole = SPANS[name];
  const since = samples.history.at.find(time => time > now - whole.secs) ?? now;
  const recorded = Math.max(now - since, MIN_SECS);
  // A step of a single sample would be empty whenever that is late.
  const step = STEPS.find(step => step > whole.sample && recorded / step <= MAX_POINTS);
  const secs = Math.min(whole.secs, Math.ceil(recorded / step) * step + step);
  return { samples, now, since, span: { secs, step }, isPartial: secs < whole.secs };
}

async function update() {
  if (document.hidden) return;
  const name = chosen;
  // The page's header says when the server does not respond.
  const fresh = await load(name).catch(() => null);
  if (!fresh || name !== chosen) return;
  loaded = fresh;
  for (const button of buttons) button.setAttribute('aria-pressed', button.dataset.span === name);
  graphs.forEach(draw);
  describe();
}

const buttons = section.querySelectorAll('button[data-span]');
for (const button of buttons) {
  button.addEventListener('click', () => {
    chosen = button.dataset.span;
    update();
  });
}
graphs.forEach(addFigure);
matchMedia('(prefers-color-scheme: dark)').addEventListener('change', update);
document.addEventListener('visibilitychange', update);
setInterval(update, REFRESH_MS);
update();
