// Human-readable formatting of numbers, sizes and times.

/** Formats an integer with thousands separators: 12,345. */
export const formatCount = (n) => String(n).replace(/\B(?=(\d{3})+$)/g, ',');

/** Formats a count as a range if losing the DataNodes that are down would increase it. */
export const formatRange = (n, more) => (more ? `${formatCount(n)} to ${formatCount(n + more)}` : formatCount(n));

/** Formats a count with its noun: 1 file, 2 files. */
export const pluralize = (n, one, many = one + 's') => `${formatCount(n)} ${n === 1 ? one : many}`;

/** Formats a byte count in binary units: 1.4 GiB. */
export function formatBytes(bytes) {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB', 'EiB'];
  let unit = 0;
  while (Math.abs(bytes) >= 1024 && unit < units.length - 1) {
    bytes /= 1024;
    unit++;
  }
  return `${unit && Math.abs(bytes) < 100 ? bytes.toFixed(1) : formatCount(Math.round(bytes))} ${units[unit]}`;
}

/** Formats a share as a percentage. A small nonzero share is "< 1 %" rather than "0 %". */
export function formatPercent(part, all) {
  const share = all > 0 ? (100 * part) / all : 0;
  return share > 0 && share < 1 ? '< 1 %' : `${Math.round(share)} %`;
}

/** Formats a duration given in milliseconds: 3 d 4 h. */
export function formatDuration(ms) {
  const s = Math.max(0, ms) / 1000;
  if (s < 1) return `${Math.round(s * 1000)} ms`;
  if (s < 90) return `${Math.round(s)} s`;
  const m = Math.round(s / 60);
  if (m < 90) return `${m} min`;
  const hours = Math.round(m / 60);
  if (hours < 36) return `${hours} h`;
  return `${Math.floor(hours / 24)} d ${hours % 24} h`;
}

/** Formats the age of a timestamp relative to now, the server's current time. */
export const formatAge = (ms, now) => (now - ms < 1000 ? 'now' : `${formatDuration(now - ms)} ago`);

const padTwoDigits = (n) => String(n).padStart(2, '0');

/** Formats a timestamp in the browser's time zone: 2026-12-23 16:05:09. */
export function formatDateTime(ms) {
  const d = new Date(ms);
  return `${d.getFullYear()}-${padTwoDigits(d.getMonth() + 1)}-${padTwoDigits(d.getDate())} ${formatClockTime(ms)}:${padTwoDigits(d.getSeconds())}`;
}

/** Formats the time of day in the browser's time zone: 16:05. */
export function formatClockTime(ms) {
  const d = new Date(ms);
  return `${padTwoDigits(d.getHours())}:${padTwoDigits(d.getMinutes())}`;
}
