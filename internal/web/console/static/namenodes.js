import { h, safeName } from './dom.js';
import { sortableTable, statusBadge } from './components.js';
import { formatCount, formatDuration, pluralize } from './format.js';

export const title = 'NameNodes';

export function render(d, route) {
  const last = Math.max(...d.Members.filter((m) => !m.Problem).map((m) => m.Applied));
  const leader = d.Members.find((m) => m.IsLeader);
  return [
    h('h1', { tabindex: -1 }, leader ? ['NameNode ', safeName(leader.Name), ' is active'] : 'No NameNode is active'),
    h('p', { class: 'lead' }, `Raft term ${formatCount(d.Term)}. ${pluralize(d.Members.filter((m) => m.Votes).length, 'voter', 'voters')}; a majority must be reachable.`),
    sortableTable(route, 'NameNodes', [
      { id: 'name', label: 'NameNode', by: (m) => m.Name, cell: (m) => nameNodeLink(m.Name, d.Consoles[m.Name]) },
      { id: 'role', label: 'State', cell: (m) => (m.Problem ? statusBadge('bad', 'unreachable') : statusBadge('ok', m.IsLeader ? 'active' : m.Votes ? 'standby' : 'joining')) },
      { id: 'applied', label: 'Last applied transaction', num: true, by: (m) => m.Applied, cell: (m) => (m.Problem ? '–' : formatCount(m.Applied)) },
      { id: 'lag', label: 'Lag', num: true, by: (m) => -m.Applied, cell: (m) => (m.Problem ? '–' : formatCount(last - m.Applied)) },
      { id: 'clock', label: 'Clock offset', num: true, cell: (m) => (m.Problem ? '–' : Math.abs(m.ClockMs) < 100 ? '< 100 ms' : `${formatDuration(Math.abs(m.ClockMs))} ${m.ClockMs > 0 ? 'ahead' : 'behind'}`) },
      { id: 'version', label: 'Version', whole: true, cell: (m) => safeName(m.Version || '–') },
      { id: 'problem', label: 'Error', cell: (m) => (m.Problem ? safeName(m.Problem) : '–') },
    ], d.Members),
  ];
}

/** Renders a NameNode's name, linked to its console if that address is known. */
const nameNodeLink = (id, console) => (console ? [h('a', { href: `${location.protocol}//${console}/` }, safeName(id)), ' ', h('span', { class: 'aux' }, console)] : safeName(id));
