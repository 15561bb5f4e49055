import type { Clock } from '../../base/clock.js';
import { withoutUndefined } from '../../base/option-checks.js';
import { findTenant } from '../../base/tenant-names.js';
import type { DataOwners } from '../../host/data-owners.js';
import type { LogGrace, Logs } from '../../io/storage/log.js';
import type { StreamDefinition } from './api.js';
import { findRetentionLoss } from './api/retention-loss.js';
import { logName } from './definition.js';
import { heldTable, streamsTable } from './opening/stream-rows.js';

/** Time for a stream to open with lower limits, to get its followers back, and to delete. */
const shrinkMs = 60_000;

/** The resources to which a stream may belong, by its name. */
export function listOwnerIds(stream: string): readonly string[] {
  const whole = stream.replace(/\.part-\d+$/, '');
  const history = /^history\.(.+)\.[a-z]+(?:\.\d+-of-\d+)?$/.exec(whole) ?? /^bridge\.(.+)\.history$/.exec(whole);
  const bridge = /^bridge\.(.+?)(?:\.\d+)?$/.exec(whole);
  if (history !== null) return [`stream/${whole}`, `history/${history[1]}`];
  return bridge === null ? [`stream/${whole}`] : [`stream/${whole}`, `bridge/${bridge[1]}`];
}

function listLimitingIds(stream: string): readonly string[] {
  const [ids, tenant] = [listOwnerIds(stream), findTenant(stream)];
  return tenant === undefined ? ids : [...ids, `tenant/${tenant}`];
}

/** What the resources mean for the streams of a node: which must exist, which are in a grace period, and which may write on a full disk. */
export class StreamOwners {
  readonly #owners: DataOwners;
  readonly #clock: Clock;
  readonly #shrinksUntilMs = new Map<string, number>();

  constructor(owners: DataOwners, clock: Clock) {
    this.#owners = owners;
    this.#clock = clock;
  }

  /** True if a resource makes the stream again after a removal. */
  isDeclared(stream: string): boolean {
    return listOwnerIds(stream).some((id) => this.#owners.exists(id));
  }

  /** True if a resource of the kind `stream` has this name, also one that runs only on other nodes. */
  hasResource(stream: string): Promise<boolean> {
    return this.#owners.stillExists(`stream/${stream}`);
  }

  /** True if this node keeps no hidden records, because it needs the space. */
  isDiskLow(): boolean {
    return this.#owners.isDiskLow();
  }

  /** To call before a new definition is stored. */
  noteChange(stream: string, before: StreamDefinition, after: StreamDefinition): void {
    const nowMs = this.#clock.now();
    for (const [name, untilMs] of this.#shrinksUntilMs) if (untilMs < nowMs) this.#shrinksUntilMs.delete(name);
    const beginsToDrop = before.whenFull === 'refuse' && after.whenFull !== 'refuse';
    if (!this.#owners.isDiskLow() || (!beginsToDrop && findRetentionLoss(before, after).texts.length === 0)) return;
    this.#shrinksUntilMs.set(stream, nowMs + shrinkMs);
  }

  /** True if the disk is low, and the stream or its resource has got lower limits. The resource counts because full replicas may have no leader. */
  isShrinking(stream: string): boolean {
    if (!this.#owners.isDiskLow()) return false;
    if (this.#clock.now() < (this.#shrinksUntilMs.get(stream) ?? -Infinity)) return true;
    return listLimitingIds(stream).some((id) => this.#owners.listGraces(id).length > 0);
  }

  /** See `StateStore.usesReserve`. */
  readonly usesReserve = (table: string, key: string): boolean => {
    const isRow = table === streamsTable || table === heldTable;
    const stream = isRow ? key : /^(?:consumers|positions|origins)\/(.+)/.exec(table)?.[1];
    return stream !== undefined && this.isShrinking(stream);
  };

  /** Returns logs that follow the resources of their streams. A follower passes its leader's grace period as `findGrace`, and that one comes first. */
  wrap(logs: Logs): Logs {
    const open: Logs['open'] = (name, options) => {
      if (!name.startsWith(logName(''))) return logs.open(name, options);
      const stream = name.slice(logName('').length);
      // A history keeps its own grace period, so that erasures stay immediate. It deletes by writing a commit.
      const part = /^history\..+\.(inbox|commits|young|days|hours)(?:\.part-\d+|\.\d+-of-\d+)?$/.exec(stream)?.[1];
      if (part !== undefined) {
        return logs.open(name, { ...options, usesReserve: () => part === 'commits' && this.isShrinking(stream) });
      }
      const findGrace = (): LogGrace | undefined =>
        this.isDiskLow() ? undefined : (options?.findGrace?.() ?? this.#findGrace(stream));
      return logs.open(name, { ...options, findGrace });
    };
    return { open, list: () => logs.list(), remove: (name) => logs.remove(name) };
  }

  #findGrace(stream: string): LogGrace | undefined {
    const limits = this.#owners.findEarlierLimits(listLimitingIds(stream));
    if (limits === undefined) return undefined;
    // A bridge would pass hidden messages for good, so it goes on sending them.
    const isReadable = stream.startsWith('bridge.');
    return {
      ...withoutUndefined({ ageMs: limits['ageMs'], bytes: limits['bytes'], records: limits['events'] }),
      isReadable,
      allowsTrim: isReadable || limits['acknowledged'] === 0,
    };
  }
}
