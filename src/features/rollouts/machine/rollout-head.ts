import type { RolloutState } from '../api/rollout-states.js';

/** The messages in which devices get an order and tell their progress. */
export type FirmwareProtocol = 'json' | 'jetlinks' | 'thingsboard' | 'tasmota' | 'shelly';

/** How many devices have an order by the end of a wave. */
export type Wave = { readonly percent: number } | { readonly count: number };

/** A document of the kind `rollout` after its check. Its names are those of the cluster. */
export interface RolloutSettings {
  readonly name: string;
  /** The revision of the document. */
  readonly revision: number;
  readonly product: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly devices?: readonly string[] | undefined;
  readonly file: string;
  readonly sha256?: string | undefined;
  readonly title: string;
  readonly version: string;
  readonly protocol: FirmwareProtocol;
  readonly property: string;
  /** The last one has all devices. */
  readonly waves: readonly Wave[];
  readonly wavePauseMs: number;
  readonly atOnce: number;
  readonly failedPercentMax: number;
  readonly timeoutMs: number;
  /** Minutes after midnight. `to` is not included, and is the smaller one if they span midnight. */
  readonly hours?: { readonly from: number; readonly to: number } | undefined;
  readonly timeZone: string;
}

/** What is stored of a rollout besides its devices. See docs/reference/formats.md. */
export interface RolloutHead {
  /** Another version or file gets another id. */
  readonly id: string;
  readonly settings: RolloutSettings;
  readonly startedMs: number;
  /** The revision of the document at the start. It says which of two rollouts is the newer one. */
  readonly startRevision: number;
  /** `retired`: its document is gone or names another update. It only waits for its open orders. */
  readonly state: RolloutState | 'retired';
  readonly haltReason?: string | undefined;
  /** The content of the file at the start. */
  readonly sha256?: string | undefined;
  /** From 0. */
  readonly wave: number;
  /** No order of this wave leaves earlier. */
  readonly waveStartMs: number;
  /** Failures are counted for each round. A wave begins a new one, and so does the end of a halt. */
  readonly round: number;
}

/** The head of a rollout that begins now. */
export function createHead(id: string, settings: RolloutSettings, nowMs: number): RolloutHead {
  const { revision: startRevision, sha256 } = settings;
  return { id, settings, startedMs: nowMs, startRevision, state: 'running', sha256, wave: 0, waveStartMs: 0, round: 1 };
}

/** False if a changed document needs a rollout of its own. */
export function isSameUpdate({ settings, sha256 }: RolloutHead, next: RolloutSettings): boolean {
  const names = ['product', 'file', 'version', 'title', 'protocol', 'property'] as const;
  const isSameContent = next.sha256 === undefined || next.sha256 === sha256;
  return isSameContent && names.every((name) => settings[name] === next[name]);
}

/** Says whether `head` takes the devices that both have from `other`. Updates of different parts of a device do not compete. */
export function replaces(head: RolloutHead, other: RolloutHead): boolean {
  if (head.state === 'retired' || head.state === 'cancelled') return false;
  if (head.settings.property !== other.settings.property) return false;
  const later = head.startRevision - other.startRevision;
  return later === 0 ? head.settings.name > other.settings.name : later > 0;
}

/** The number of orders by the end of the present wave. */
export function countWave({ settings: { waves }, wave }: RolloutHead, total: number): number {
  const size = waves[wave];
  if (size === undefined || wave === waves.length - 1) return Infinity;
  return 'count' in size ? size.count : Math.ceil((size.percent * total) / 100);
}

/** Shares the orders among the waves. `total` is that of `countWave`, and `waiting` counts the devices that still need an order. */
export function countWaves(
  head: RolloutHead,
  { total, ordered, waiting }: { readonly total: number; readonly ordered: number; readonly waiting: number },
): readonly { readonly size: number; readonly ordered: number }[] {
  let before = 0;
  return head.settings.waves.map((_size, wave) => {
    const start = before;
    // A number of devices can be larger than the share that follows it.
    before = Math.max(start, Math.min(countWave({ ...head, wave }, total), ordered + waiting));
    return { size: before - start, ordered: Math.max(0, Math.min(ordered, before) - start) };
  });
}

/** Says whether orders may leave at this time. `localMs` has the offset of the time zone. */
export function isInHours({ hours }: Pick<RolloutSettings, 'hours'>, localMs: number): boolean {
  if (hours === undefined) return true;
  const minute = Math.floor(localMs / 60_000) % 1440;
  return hours.from < hours.to ? minute >= hours.from && minute < hours.to : minute >= hours.from || minute < hours.to;
}
