/**
 * What a routine event may change for a user. Each entry is one row of the table in docs/guarantees.md, and a test
 * keeps the two in step. Add a row only if an ordinary user would be content with it. Anything else is a fault.
 */
import { readField } from '../../src/base/errors.ts';
import { isObject, mapDeep, type Observations, toText } from './observations.ts';
import type { RoutineEvent } from './routine-events.ts';

/** Removes one allowed difference from the observation under `key`. `undefined` removes the whole observation. */
export type Mask = (value: unknown, key: string) => unknown;

export interface AllowedDifference {
  /** The first cell of its row. */
  readonly name: string;
  /** It is allowed only on a day with one of these events. */
  readonly onlyAfter?: readonly RoutineEvent['kind'][];
  readonly masks: readonly Mask[];
}

/** Removes the fields with these names, at any depth, from the observations whose keys match. */
export function withoutFields(keys: RegExp, fields: RegExp): Mask {
  return replacing(keys, (value, field) => (fields.test(field) ? undefined : value));
}

export function without(keys: RegExp): Mask {
  return (value, key) => (keys.test(key) ? undefined : value);
}

export function replacing(keys: RegExp, change: (value: unknown, field: string) => unknown): Mask {
  return (value, key) => (keys.test(key) ? mapDeep(value, change) : value);
}

function replacingText(pattern: RegExp, replacement: string): Mask {
  return replacing(/./, (value) => (typeof value === 'string' ? value.replaceAll(pattern, replacement) : value));
}

export function withoutItems(keys: RegExp, isIgnored: (item: Record<string, unknown>) => boolean): Mask {
  return replacing(keys, (value) => (isObject(value) && isIgnored(value) ? undefined : value));
}

export function withoutRepeats(keys: RegExp): Mask {
  return (value, key) => (keys.test(key) && Array.isArray(value) ? toDistinct(value) : value);
}

function withoutEmpty(keys: RegExp, name: string): Mask {
  return replacing(keys, (value, field) => (field === name && toText(value) === '[]' ? undefined : value));
}

function withoutNotes(pattern: RegExp): Mask {
  const withoutMatches = replacing(/^GET /, (value, field) =>
    field === 'notes' && typeof value === 'string' && pattern.test(value) ? undefined : value,
  );
  return (value, key) => withoutEmpty(/^GET /, 'notes')(withoutMatches(value, key), key);
}

function sumField(value: unknown, name: string): number {
  let sum = 0;
  mapDeep(value, (inner, field) => void (sum += field === name ? Number(inner) : 0));
  return sum;
}

/** Keeps the first of equal items. */
function toDistinct(items: readonly unknown[]): unknown[] {
  return [...new Map(items.map((item) => [toText(item), item])).values()];
}

/** The simulated clock starts in 2026. A smaller number is no timestamp, in milliseconds or microseconds. */
const timestampMin = 1.7e12;

/** The keys under which the cluster records its own nodes, leaders and leases. */
const systemPaths = /^\/(jobs|lost|placement|scalebus|streams|takers)\//;

export const routineDifferences: readonly AllowedDifference[] = [
  {
    name: 'delay',
    masks: [
      replacing(/./, (value) => (typeof value === 'number' && value > timestampMin ? 'TIME' : value)),
      replacingText(/\b1\d{12,15}\b/g, 'TIME'),
      // Several devices write to this stream, so their reports interleave differently. Their workload compares the order of each.
      withoutFields(/^GET streams\/reports\/events/, /^sequence$/),
    ],
  },
  {
    name: 'which node does the work',
    masks: [
      without(/^GET (members|stats|doctor|log\/levels|registry\/voters|devices\/listeners)/),
      (value, key) => (key === 'GET objects' ? sumField(value, 'records') : value),
      withoutFields(/^GET objects\//, /^(owner|ranked)$/),
      withoutFields(/./, /^(node|nodes|home|copy|copyNodes|source|remote|members)$/),
      replacingText(/ \(at \w+\)/g, ''),
      withoutItems(/^GET services/, ({ service }) => String(readField(service, 'name')).startsWith('scalebus.')),
      withoutItems(/^GET registry/, ({ path }) => systemPaths.test(String(path))),
      withoutItems(/^GET resources\/status/, ({ subject }) => subject === 'option registry'),
      withoutEmpty(/^GET resources\/status/, 'notices'),
      replacing(/^GET (services|resources\/status)/, (value) => (Array.isArray(value) ? toDistinct(value) : value)),
      // The operator's own commands are in the audit log.
      withoutItems(/^GET audit/, ({ action }) => action === 'drain'),
      withoutFields(/\/append \d+$/, /^copies$/),
    ],
  },
  {
    name: 'generated ids and revisions',
    masks: [
      replacingText(/\b[\da-f]{16,32}\b/g, 'ID'),
      withoutFields(/^GET registry/, /^(revision|created)$/),
      withoutFields(/^GET streams/, /^scalebus-order$/),
    ],
  },
  {
    name: 'counters and sizes',
    masks: [
      withoutFields(/^GET rules/, /^(in|matched|filtered|held|fired|out|published|unheard)$/),
      withoutFields(/^GET bridges/, /^(taken|delivered|repeated)$/),
      withoutFields(/^GET streams/, /^(redelivered|deadLettered|bytes)$/),
      withoutItems(/^GET streams$/, ({ name }) => /^(history|scalebus-job|bridge|backlog)\./.test(String(name))),
      withoutFields(/^GET tenants\/usage/, /^storageBytes$/),
    ],
  },
  {
    name: 'a reconnect',
    masks: [
      withoutItems(/^GET timeline/, ({ kind }) => kind === 'connection'),
      withoutItems(/^GET devices\/log/, ({ kind }) => kind === 'connected' || kind === 'disconnected'),
      // The rule about offline devices has a key for each device that has ever been offline.
      replacing(/^GET rules/, (value) =>
        isObject(value) && value['name'] === 'offline' ? withoutFields(/./, /^keys$/)(value, 'rule') : value,
      ),
      withoutItems(/^GET audit/, ({ action }) => action === 'work/take'),
      withoutFields(/^GET tenants\/usage/, /^(connections|connectedSeconds)$/),
    ],
  },
  {
    name: 'a repeat',
    masks: [
      withoutRepeats(/^devices\/bridged/),
      // A resent packet counts as traffic. The tenant sends 40 messages, so rounding down hides a few repeats, but no loss.
      replacing(/^GET tenants\/usage/, (value, field) =>
        field === 'messagesIn' ? Math.floor(Number(value) / 5) : value,
      ),
      withoutFields(/^GET tenants\/usage/, /^bytesIn$/),
    ],
  },
  {
    // `Site.whenOpen` postpones the application's requests and `Site.work` lets its handlers end, so only the notes about the outage are left to mask.
    name: 'while no node runs',
    onlyAfter: ['restart of all nodes'],
    masks: [
      withoutItems(/^GET streams/, ({ gap }) => readField(gap, 'reason') === 'not-recorded'),
      withoutFields(/^GET streams(\/reports|$)/, /^next$/),
      (value, key) =>
        key.includes('/gaps of ') && [value].flat().every((one) => one === 'not-recorded') ? undefined : value,
      withoutNotes(/the history did not record/),
    ],
  },
  {
    name: 'the audit log of a removed node',
    onlyAfter: ['added and removed node', 'replaced voter'],
    masks: [without(/^GET audit/)],
  },
];

/** What may differ between devices that connect directly and the same devices behind an edge. */
export const edgeDifferences: readonly AllowedDifference[] = [
  ...routineDifferences,
  { name: 'a repeat', masks: [withoutRepeats(/^tanks\/bridged/)] },
  // The reports of the tanks often have no field for their alarm, and a restart resets the count of those.
  { name: 'counters and sizes', masks: [withoutFields(/^GET rules/, /^unknown$/)] },
  {
    name: 'where a device is connected',
    masks: [
      without(/^GET (clients|edges)/),
      withoutFields(/^GET (devices|alarms)/, /^edge$/),
      // Only the cluster with the connection logs a command that is a request on the bus.
      withoutItems(/^GET devices\/log/, ({ text }) => text === 'drain: replied'),
    ],
  },
];

/** What may differ between the same devices over MQTT, at a listener, and through sessions. */
export const transportDifferences: readonly AllowedDifference[] = [
  ...routineDifferences,
  // The other queries show MQTT clients, and the repeats of frames without ids, which the workload removes.
  { name: 'the transport', masks: [without(/^GET (?!alarms|devices(\?|$|\/(info|count|values)))/)] },
];

/** What may differ between a handler on a node and the same handler in an HTTP worker, and between the stores of runs. */
export const handlerDifferences: readonly AllowedDifference[] = [
  // The site keeps its runs in the registry by having a single voter, which the cluster warns of.
  { name: 'the number of voters', masks: [withoutFields(/^GET resources\/status/, /^weakPoints$/)] },
  ...routineDifferences,
  {
    name: 'the callers of a handler',
    masks: [replacing(/./, (value, field) => (field === 'stack' ? String(value).split('\n')[0] : value))],
  },
];

/** Applies all masks. The lists of the final queries are then sorted, because their order follows times and nodes. */
export function mask(
  observations: Observations,
  allowed: readonly AllowedDifference[],
  events: readonly RoutineEvent[],
): Observations {
  const applying = allowed.filter(
    ({ onlyAfter }) => onlyAfter === undefined || events.some(({ kind }) => onlyAfter.includes(kind)),
  );
  // The rows for particular events go first, because the general ones may merge items that have become equal.
  const ordered = applying.toSorted((a, b) => Number(a.onlyAfter === undefined) - Number(b.onlyAfter === undefined));
  const masks = [...ordered.flatMap((one) => one.masks), replacing(/^GET /, sortList)];
  const masked = [...observations].map(
    ([key, value]) => [key, masks.reduce((rest, one) => (rest === undefined ? rest : one(rest, key)), value)] as const,
  );
  return new Map(masked.filter(([, value]) => value !== undefined));
}

function sortList(value: unknown): unknown {
  return Array.isArray(value) ? value.toSorted((a, b) => toText(a).localeCompare(toText(b))) : value;
}
