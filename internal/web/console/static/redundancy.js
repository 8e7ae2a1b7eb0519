import { h } from './dom.js';
import {
  dataNodeLinks, definitionList, fileLink, mutedNote, section, sortableTable, statusBadge,
} from './components.js';
import { describeVolume } from './datanodes.js';
import { formatBytes, formatCount, formatRange, pluralize } from './format.js';

export const title = 'Redundancy';

const describeActiveDisks = (disks) => `${disks.filter((m) => m.State === 'active').length} of ${disks.length}`;

export function render(d, route) {
  const { Parity: p, Blocks: b, Stripes: s, DownRisk: risk } = d.Blocks;
  const down = d.Risks.find((r) => !r.Node); // blocks held only by DataNodes that are down
  const onDownNodes = risk.Lost + risk.Last + risk.Degraded + risk.Reduced;
  const most = d.Risks.find((r) => r.Node);
  const grouped = d.Counts.Groups + p.Candidates + p.Encodings > 0; // whether RAID-5 is in use
  const arrays = d.Arrays ?? [];
  const degraded = arrays.filter((a) => a.Array.Degraded || a.Array.Lost).length;
  const headline = b.Missing ? `${pluralize(b.Missing, 'block')} ${b.Missing === 1 ? 'is' : 'are'} missing`
    : down ? `${pluralize(down.Blocks, 'block is', 'blocks are')} only on DataNodes that are down`
    : most ? `One more failure could lose ${pluralize(most.Blocks, 'block')}`
    : degraded ? `${pluralize(degraded, 'RAID-5 array has', 'RAID-5 arrays have')} no redundancy left`
    : 'A DataNode failure would lose only files with a replication factor of 1';
  return [
    h('h1', { tabindex: -1 }, headline),
    h('p', { class: 'lead' }, b.Missing || b.LowRedundancy ? 'Blocks are reconstructed automatically if a healthy replica or enough parity remains.'
      : !most && !down && !degraded && 'All other files have a replica or parity on another DataNode.',
      degraded > 0 && ' A file that is only on a degraded array is lost if another of its disks fails.',
      arrays.length > 0 && ' An array protects against the failure of a disk, but not of its DataNode.',
      d.Blocks.Nodes.Down > 0 && ' Replicas on DataNodes that are down are treated as unavailable. They are re-replicated when those DataNodes are marked dead.'),
    d.Missing.length > 0 && section('Missing blocks', h('p', { class: 'nothing' }, 'These blocks are unreadable. They become readable again if the DataNodes that store them return.'),
      sortableTable(route, 'Missing blocks', [
        { id: 'file', label: 'File', by: (m) => m.Path, cell: (m) => (m.Path ? fileLink(route, m.Path) : '(no file)') },
        { id: 'block', label: 'Block', cell: (m) => h('code', null, m.Name) },
        { id: 'length', label: 'Size', num: true, by: (m) => m.Block.Length, cell: (m) => formatBytes(m.Block.Length) },
      ], d.Missing), b.Missing > d.Missing.length && mutedNote(`${formatCount(b.Missing - d.Missing.length)} more are not shown. Run fs fsck / to list them.`)),
    d.Risks.length > 0 && section('Data at risk from one more failure',
      sortableTable(route, 'Data at risk by DataNode', [
        { id: 'failed', label: 'If this DataNode fails', by: (r) => r.Node, cell: (r) => (r.Node ? dataNodeLinks(route, r.Node) : 'Those that are down') },
        { id: 'lost', label: 'Blocks at risk', num: true, by: (r) => r.Blocks, cell: (r) => formatCount(r.Blocks) },
        { id: 'bytes', label: 'Data at risk', num: true, by: (r) => r.Bytes, cell: (r) => formatBytes(r.Bytes) },
        { id: 'of', label: 'Example files', cell: (r) => h('span', null, (r.Files ?? []).map((f, i) => [i > 0 && ', ', fileLink(route, f)])) },
      ], d.Risks),
      mutedNote('Files with a replication factor of 1 are not counted while their DataNode is running, although its failure would lose them too. Run fs fsck / -protection to find them.'),
      !d.AllRisks && mutedNote('Only some of the low-redundancy blocks were examined, so more data may be at risk.')),
    arrays.length > 0 && section('RAID-5 arrays',
      sortableTable(route, 'RAID-5 arrays', [
        { id: 'node', label: 'DataNode', by: (a) => a.Node, cell: (a) => dataNodeLinks(route, a.Node) },
        { id: 'state', label: 'State', cell: (a) => statusBadge(...describeVolume(false, a.Array)) },
        { id: 'disks', label: 'Active disks', num: true, cell: (a) => describeActiveDisks(a.Array.Members ?? []) },
        { id: 'spares', label: 'Spares', num: true, cell: (a) => formatCount(a.Array.Spares?.length ?? 0) },
      ], arrays)),
    d.Waiting.length > 0 && section('Blocks waiting for repair',
      sortableTable(route, 'Blocks waiting for repair', [
        { id: 'reason', label: 'Reason', cell: (w) => w.Reason },
        { id: 'waiting', label: 'Blocks', num: true, by: (w) => w.Blocks, cell: (w) => formatCount(w.Blocks) },
      ], d.Waiting)),
    h('div', { class: 'columns' },
      section('Replication', definitionList(
        ['Replicas', formatCount(b.Replicas)], ['Under-replicated', formatCount(b.LowRedundancy), b.LowRedundancy && 'warn'], ['Pending reconstruction', formatCount(b.PendingRepair)],
        onDownNodes > 0 && ['Blocks on DataNodes that are down', formatCount(onDownNodes), 'warn'],
        ['Excess replicas', formatCount(b.Excess)], ['Blocks with corrupt replicas', formatCount(b.Corrupt), b.Corrupt && 'warn'])),
      grouped && section('RAID-5 parity groups', definitionList(
        ['Groups', formatCount(d.Counts.Groups)], ['Data blocks', formatCount(d.Counts.Members)], ['Parity size', formatBytes(d.Counts.ParityBytes)],
        ['Degraded blocks', formatRange(p.Degraded, risk.CriticalParityGroups), (p.Degraded || risk.CriticalParityGroups) && 'warn'], ['Unreadable blocks', formatCount(p.Lost), p.Lost && 'bad'])),
      d.Blocks.Groups > 0 && section('Erasure coding', definitionList(
        ['Block groups', formatCount(d.Blocks.Groups)], ['Low redundancy', formatCount(s.Low), s.Low && 'warn'],
        ['No redundancy left', formatRange(s.Highest, risk.CriticalBlockGroups), (s.Highest || risk.CriticalBlockGroups) && 'warn'],
        ['Unreadable', formatCount(s.Missing), s.Missing && 'bad'], ['Internal blocks without a target', formatCount(s.Waiting), s.Waiting && 'warn'],
        ['Internal blocks reconstructed', formatCount(s.Rebuilds)], ['Failed reconstructions', formatCount(s.Failed)])),
      grouped && section('RAID-5 parity encoding', definitionList(
        ['Blocks waiting for a group', formatCount(p.Candidates)], ['Encodings in progress', formatCount(p.Forming)], ['Blocks leaving a group', formatCount(p.Leaving)],
        ['Encodings completed', formatCount(p.Encodings)], ['Blocks reconstructed', formatCount(p.Rebuilds)], ['Failed tasks', formatCount(p.Failed)]))),
    d.Blocks.Nodes.Down > 0 && mutedNote('Except for the upper end of a range, the counts of unreadable blocks and of low redundancy omit DataNodes that are down but not yet marked dead.'),
    p.WaitReason && h('p', { class: 'nothing' }, p.WaitReason),
  ];
}
