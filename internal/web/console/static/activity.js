// The activity page: charts of the last hours. The pointer or the slider selects one time for all
// charts, and the legends show the values at that time.
import { h, svg } from './dom.js';
import { mutedNote, optionLinks } from './components.js';
import {
  formatBytes, formatClockTime, formatCount, formatDateTime, formatDuration,
} from './format.js';

export const title = 'Activity';

const ranges = [['', 'Auto'], ['15', '15 min'], ['60', '1 hour'], ['240', '4 hours']];
const maxAutoMinutes = 60;

export const queryString = (route) => `?for=${route.query.get('for') ?? maxAutoMinutes}`;

/** Returns the minutes that the samples span, so that a new server's data fills its charts. */
const autoMinutes = (times) => Math.min(maxAutoMinutes, Math.ceil((times.at(-1) - times[0]) / 60000));

let selectedTime = null; // the selected time in ms, or null for now

export function render(d, route) {
  const last = d.At.length - 1;
  const head = [
    h('h1', { tabindex: -1 }, title),
    optionLinks(route, 'for', ranges),
  ];
  if (last < 1) return [head, mutedNote(`Charts appear ${formatDuration(3 * d.EveryMs)} after startup and cover up to four hours.`)];
  let i = selectedTime === null ? last : d.At.findLastIndex((t) => t <= selectedTime);
  if (i < 0) i = 0;
  const minutes = route.query.get('for') ?? autoMinutes(d.At);
  const axis = { to: d.At[last], all: minutes * 60000 }; // may exceed the server's uptime
  axis.from = axis.to - axis.all;
  const choose = (t) => {
    const n = t === null ? last : d.At.reduce((best, v, k) => (Math.abs(v - t) < Math.abs(d.At[best] - t) ? k : best), 0);
    selectedTime = n === last ? null : d.At[n];
    route.draw();
  };
  const step = Math.round((axis.to - d.At[0]) / last);
  return [
    head,
    h('label', { class: 'time' }, h('span', null, i === last ? 'Now' : formatDateTime(d.At[i])),
      h('input', { type: 'range', min: axis.to - step * Math.ceil(axis.all / step), max: axis.to, step, value: d.At[i], 'aria-label': 'Time', 'aria-valuetext': formatDateTime(d.At[i]), oninput: (e) => choose(+e.target.value) })),
    h('div', { class: 'charts' }, d.Charts.map((c) => renderChart(c, d.At, i, axis, choose))),
  ];
}

/** Returns up to six round times at which to label the time axis. */
function axisTicks({ from, to, all }) {
  const every = [1, 5, 15, 60].find((m) => all <= m * 5 * 60000) * 60000;
  const zone = new Date(to).getTimezoneOffset() * 60000;
  const first = Math.ceil((from - zone) / every) * every + zone;
  return Array.from({ length: Math.floor((to - first) / every) + 1 }, (_, n) => first + n * every);
}

function renderChart(c, times, i, axis, choose) {
  const values = c.Lines.flatMap((l) => l.Values).filter((v) => v !== null);
  const top = axisMaximum(Math.max(0, ...values), c.Unit);
  const x = (t) => (1000 * (t - axis.from)) / axis.all;
  const point = (e) => {
    const box = e.currentTarget.getBoundingClientRect();
    choose(axis.from + ((e.clientX - box.left) / box.width) * axis.all);
  };
  const marks = axisTicks(axis);
  return h('figure', null,
    h('figcaption', null, h('h2', null, c.Title), h('ul', { class: 'legend' }, c.Lines.map((l, n) =>
      h('li', null, h('span', { class: `key line${n}` }), l.Label, ' ', h('b', null, formatValue(l.Values[i], c.Unit)))))),
    h('div', { class: 'plot', onpointermove: point, onpointerleave: () => choose(null) },
      values.length > 0 && h('span', { class: 'top' }, formatValue(top, c.Unit)),
      svg('svg', { viewBox: '0 0 1000 100', preserveAspectRatio: 'none', role: 'img', 'aria-label': `${c.Title}: maximum ${formatValue(values.length ? Math.max(...values) : null, c.Unit)}` },
        svg('path', { class: 'grid', d: `M0 .5H1000M0 50H1000M0 99.5H1000${marks.map((t) => `M${x(t).toFixed(1)} 95V100`).join('')}` }),
        svg('path', { class: 'cursor', d: `M${x(times[i])} 0V100` }),
        // Draw the first line last, on top, because it is the chart's main series.
        c.Lines.map((l, n) => svg('path', { class: `line line${n}`, d: linePath(l.Values.map((v, k) => v !== null && [x(times[k]), 99.5 - (99 * v) / top])) })).reverse()),
      h('div', { class: 'axis', 'aria-hidden': 'true' }, marks.map((t) => {
        const mark = h('span', null, formatClockTime(t));
        mark.style.left = `min(${x(t) / 10}%, 100% - 2.5ch)`; // the last label must not overflow
        return mark;
      }))));
}

/**
 * Returns an SVG path through the points, with gaps at missing ones. An isolated point becomes a
 * short dash.
 */
function linePath(points) {
  return points.map((p, k) => p && (points[k - 1] || points[k + 1] ? `${points[k - 1] ? 'L' : 'M'}${p[0].toFixed(1)} ${p[1].toFixed(1)}` : `M${Math.min(990, p[0]).toFixed(1)} ${p[1].toFixed(1)}h10`)).filter(Boolean).join('');
}

/** Returns a round upper bound for a chart whose maximum value is v. */
function axisMaximum(v, unit) {
  if (!v) return 1;
  const base = unit.startsWith('bytes') ? 2 ** (10 * Math.floor(Math.log2(v) / 10)) : 1;
  const ten = 10 ** Math.floor(Math.log10(v / base));
  return base * ten * [1, 2, 3, 5, 10, 20].find((n) => n * ten * base > 1.05 * v);
}

function formatValue(v, unit) {
  if (v === null || v === undefined) return '–';
  if (unit.startsWith('bytes')) return formatBytes(v) + unit.slice(5);
  if (unit === 'seconds') return v < 0.001 ? `${(v * 1e6).toFixed(0)} µs` : v < 1 ? `${(v * 1e3).toFixed(v < 0.01 ? 1 : 0)} ms` : `${v.toFixed(1)} s`;
  return (v && v < 10 && !Number.isInteger(v) ? v.toFixed(v < 1 ? 2 : 1) : formatCount(Math.round(v))) + unit;
}
