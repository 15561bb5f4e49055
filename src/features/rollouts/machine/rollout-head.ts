/**
 * The settings and the overall state (the "head") of a firmware rollout. A rollout updates devices in stages called
 * waves. Each device gets an order, the message that instructs it to update, which is open until the update has ended.
 */
import type { RolloutState } from '../api/rollout-states.ts';

/** The message format in which devices receive an order and report their progress. */
export type FirmwareProtocol = 'json' | 'jetlinks' | 'thingsboard' | 'tasmota' | 'shelly';

/** How many devices have an order by the end of a wave. */
export type Wave = { readonly percent: number } | { readonly count: number };

/** A validated document of the kind `rollout`. Names are cluster names, so they include the tenant prefix. */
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
  /** The property in which a device reports its version. */
  readonly property: string;
  /** Cumulative wave sizes. The last wave covers all devices. */
  readonly waves: readonly Wave[];
  readonly wavePauseMs: number;
  /** Maximum number of open orders. */
  readonly atOnce: number;
  readonly failedPercentMax: number;
  readonly timeoutMs: number;
  /**
   * The daily window for orders, in minutes after midnight. `to` is exclusive, and is less than `from` if the window
   * spans midnight.
   */
  readonly hours?: { readonly from: number; readonly to: number } | undefined;
  readonly timeZone: string;
}

/** The stored state of a rollout, without its device rows. See docs/reference/formats.md. */
export interface RolloutHead {
  /** Identifies one update. A document that changes its version or file starts a rollout with a new id. */
  readonly id: string;
  readonly settings: RolloutSettings;
  readonly startedMs: number;
  /** The revision of the document when the rollout started. It decides which of two rollouts is newer. */
  readonly startRevision: number;
  /**
   * `retired` means that the document was deleted or now describes another update. The rollout only waits for its open
   * orders to end.
   */
  readonly state: RolloutState | 'retired';
  readonly haltReason?: string | undefined;
  /** Hash of the file when the rollout started. */
  readonly sha256?: string | undefined;
  /** Index of the current wave, from 0. */
  readonly wave: number;
  /** No order of the current wave is sent before this time. */
  readonly waveStartMs: number;
  /** Failures are counted per round. A new round begins with each wave, and when a halted rollout is resumed. */
  readonly round: number;
}

/** Creates the head of a rollout that starts now. */
export function createHead(id: string, settings: RolloutSettings, nowMs: number): RolloutHead {
  const { revision: startRevision, sha256 } = settings;
  return { id, settings, startedMs: nowMs, startRevision, state: 'running', sha256, wave: 0, waveStartMs: 0, round: 1 };
}

/** Returns false if the changed document describes another update, and so needs a new rollout. */
export function isSameUpdate({ settings, sha256 }: RolloutHead, next: RolloutSettings): boolean {
  const names = ['product', 'file', 'version', 'title', 'protocol', 'property'] as const;
  const isSameContent = next.sha256 === undefined || next.sha256 === sha256;
  return isSameContent && names.every((name) => settings[name] === next[name]);
}

/**
 * Returns true if `head` takes precedence over `other` for the devices that both select. Rollouts with different
 * version properties update different components, and do not compete.
 */
export function replaces(head: RolloutHead, other: RolloutHead): boolean {
  if (head.state === 'retired' || head.state === 'cancelled') return false;
  if (head.settings.property !== other.settings.property) return false;
  const revisionDifference = head.startRevision - other.startRevision;
  return revisionDifference === 0 ? head.settings.name > other.settings.name : revisionDifference > 0;
}

/**
 * Returns the cumulative number of orders allowed by the end of the current wave. `total` is the number of devices that
 * are not skipped. The last wave has no limit.
 */
export function countWave({ settings: { waves }, wave }: RolloutHead, total: number): number {
  const size = waves[wave];
  if (size === undefined || wave === waves.length - 1) return Infinity;
  return 'count' in size ? size.count : Math.ceil((size.percent * total) / 100);
}

/**
 * Returns the size of each wave and the orders issued in it. `total` counts the devices that are not skipped, and
 * `waiting` those that still need an order.
 */
export function countWaves(
  head: RolloutHead,
  { total, ordered, waiting }: { readonly total: number; readonly ordered: number; readonly waiting: number },
): readonly { readonly size: number; readonly ordered: number }[] {
  let cumulative = 0;
  return head.settings.waves.map((_size, wave) => {
    const start = cumulative;
    // A wave given as a count can be larger than the percentage that follows it.
    cumulative = Math.max(start, Math.min(countWave({ ...head, wave }, total), ordered + waiting));
    return { size: cumulative - start, ordered: Math.max(0, Math.min(ordered, cumulative) - start) };
  });
}

/** Returns true if orders may be sent at this time. `localMs` includes the offset of the time zone. */
export function isInHours({ hours }: Pick<RolloutSettings, 'hours'>, localMs: number): boolean {
  if (hours === undefined) return true;
  const minute = Math.floor(localMs / 60_000) % 1440;
  return hours.from < hours.to ? minute >= hours.from && minute < hours.to : minute >= hours.from || minute < hours.to;
}
