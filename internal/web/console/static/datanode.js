// The overview page of a DataNode.
import { h, safeName } from './dom.js';
import {
  definitionList, mutedNote, problemHeadline, problemList, section, sortableTable, spaceSummary,
  statusBadge, usageBar,
} from './components.js';
import { formatBytes, formatCount, formatDuration } from './format.js';
import { describeVolume, findArray, renderArray, storageTypes } from './datanodes.js';

export const title = 'Overview';

export function render(d, route) {
  const volumes = d.Volumes ?? [];
  const sum = (key) => volumes.reduce((n, v) => n + v[key], 0);
  return [
    h('h1', { tabindex: -1 }, d.Problems.length ? problemHeadline(d.Problems) : 'This DataNode is healthy'),
    h('p', { class: 'lead' }, 'DataNode ', h('b', null, `${d.Node.IP || d.Node.Host}:${d.Node.XferPort}`), `, up for ${formatDuration(d.NowMs - d.StartedMs)}`),
    problemList(d.Problems, route),
    section('Capacity', spaceSummary(sum('Used'), sum('NonDFS'), sum('Free'), sum('Capacity'))),
    section('Volumes', volumes.length ? sortableTable(route, 'Volumes', [
      { id: 'dir', label: 'Directory', by: (v) => v.Dir, cell: (v) => safeName(v.Dir) },
      { id: 'state', label: 'State', cell: (v) => (v.Blocked ? statusBadge('warn', 'stalled') : statusBadge(...describeVolume(v.Err, findArray(d.Arrays, v.Storage)))) },
      { id: 'type', label: 'Storage type', cell: (v) => storageTypes[v.Type] ?? 'DISK' },
      { id: 'use', label: 'Usage', cell: (v) => usageBar(v.Used, v.NonDFS, v.Capacity) },
      { id: 'capacity', label: 'Capacity', num: true, minor: true, by: (v) => v.Capacity, cell: (v) => formatBytes(v.Capacity) },
      { id: 'used', label: 'DFS used', num: true, by: (v) => v.Used, cell: (v) => formatBytes(v.Used) },
      { id: 'remaining', label: 'Remaining', num: true, by: (v) => v.Free, cell: (v) => formatBytes(v.Free) },
      { id: 'replicas', label: 'Replicas', num: true, by: (v) => v.Replicas, cell: (v) => formatCount(v.Replicas) },
      { id: 'quarantined', label: 'Quarantined', num: true, by: (v) => v.Quarantined, cell: (v) => formatBytes(v.Quarantined) },
    ], volumes) : mutedNote('The DataNode opens its volumes after it connects to a NameNode.')),
    (d.Arrays ?? []).map((a) => renderArray(a, d, route)),
    h('div', { class: 'columns' },
      section('Load', definitionList(['Active transfers', formatCount(d.Streams)], ['Degraded reads in progress', formatCount(d.Degraded)], ['Parity and reconstruction tasks', formatCount(d.Parity)])),
      section('Details', definitionList(['Version', d.Version], ['NameNodes', safeName((d.NameNodes ?? []).join(', '))], ['UUID', h('code', null, safeName(d.Node.UUID || 'not assigned yet'))]))),
  ];
}
