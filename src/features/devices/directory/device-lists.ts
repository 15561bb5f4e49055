import { checkInteger, checkOptionNames, checkWord, optionError } from '../../../core/option-checks.js';
import type { DeviceInfo, DevicePage, DeviceState } from '../api.js';
import { checkTexts } from './device-entry.js';
import type { ScopedFilter, ScopedQuery } from './device-info.js';
import { toName } from './device-name.js';
import type { Owners } from './directory-calls.js';
import { forEachAtOnce } from './pacer.js';

const states = ['online', 'offline', 'silent', 'unknown'] as const;
const slotsAtOnce = 8;

/** Throws `invalid-options` for a wrong filter. A misspelled field must not select every device. */
export function checkFilter(filter: ScopedQuery, ...more: readonly string[]): void {
  checkOptionNames(filter, new Set(['product', 'labels', 'devices', 'parent', 'scope', ...more]), 'a device filter');
  checkTexts('labels', filter.labels);
  for (const option of ['product', 'parent', 'search', 'after'] as const) {
    if (typeof (filter[option] ?? '') !== 'string') throw optionError(option, 'give a text', filter[option]);
  }
  for (const option of ['devices', 'scope'] as const) {
    const texts: unknown = filter[option] ?? [];
    const isRight = Array.isArray(texts) && texts.length <= 1000 && texts.every((text) => typeof text === 'string');
    if (!isRight) throw optionError(option, 'give a list of at most 1000 texts', texts);
  }
  for (const name of filter.devices ?? []) toName(name);
  if (filter.state !== undefined) checkWord('state', filter.state, new Set(states));
}

/** Reads a page slot by slot, so that its cost does not grow with the pages before it. */
export async function listDevices(owners: Owners, given: ScopedQuery): Promise<DevicePage> {
  checkFilter(given, 'state', 'search', 'limit', 'after');
  const { limit = 100, after = '', ...query } = given;
  checkInteger('limit', limit, 1, 1000);
  const first = after === '' ? 0 : owners.slotOf(after);
  const slots = owners.slots.slice(first);
  const found: DeviceInfo[] = [];
  for (let width = 1; slots.length > 0 && found.length <= limit; width = Math.min(2 * width, slotsAtOnce)) {
    const room = limit + 1 - found.length;
    const pages = slots
      .splice(0, width)
      .map((slot) => owners.call(slot, 'list', { query, limit: room, after: slot === first ? after : '' }));
    found.push(...(await Promise.all(pages)).flat().slice(0, room));
  }
  const devices = found.slice(0, limit).toSorted((one, other) => (one.device < other.device ? -1 : 1));
  const next = found.length > limit ? found[limit - 1]?.device : undefined;
  return next === undefined ? { devices } : { devices, next };
}

/** Counts the devices of each state. */
export async function countDevices(owners: Owners, filter: ScopedFilter): Promise<Record<DeviceState, number>> {
  checkFilter(filter);
  const total = { online: 0, offline: 0, silent: 0, unknown: 0 };
  await forEachAtOnce(owners.slots, slotsAtOnce, async (slot) => {
    const counts = await owners.call(slot, 'count', filter);
    for (const state of states) total[state] += counts[state];
  });
  return total;
}
