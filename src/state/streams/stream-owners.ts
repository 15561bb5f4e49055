import type { Clock } from '../../base/clock.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import { findTenant } from '../../base/tenant-names.ts';
import type { DataOwners } from '../../host/data-owners.ts';
import type { LogGrace, Logs } from '../../io/storage/log.ts';
import type { StreamDefinition } from './api.ts';
import { findRetentionLoss } from './api/retention-loss.ts';
import { logName } from './definition.ts';
import { heldTable, streamsTable } from './opening/stream-rows.ts';

/**
 * How long a stream may use the disk reserve after its limits were lowered: enough to reopen, to get its followers
 * back, and to delete records.
 */
const shrinkMs = 60_000;

/**
 * Returns the ids of the resources that may own a stream, derived from its name. The streams of a history are named
 * `history.<name>.<purpose>` or `bridge.<name>.history`, and those of a bridge `bridge.<name>`, each with optional
 * numeric suffixes. A partition adds `.part-<index>`.
 */
export function listOwnerIds(stream: string): readonly string[] {
  const baseName = stream.replace(/\.part-\d+$/, '');
  const history = /^history\.(.+)\.[a-z]+(?:\.\d+-of-\d+)?$/.exec(baseName) ?? /^bridge\.(.+)\.history$/.exec(baseName);
  const bridge = /^bridge\.(.+?)(?:\.\d+)?$/.exec(baseName);
  if (history !== null) return [`stream/${baseName}`, `history/${history[1]}`];
  return bridge === null ? [`stream/${baseName}`] : [`stream/${baseName}`, `bridge/${bridge[1]}`];
}

/** Returns the ids of the resources that can limit a stream's retention: its owners and its tenant. */
function listLimitingIds(stream: string): readonly string[] {
  const [ids, tenant] = [listOwnerIds(stream), findTenant(stream)];
  return tenant === undefined ? ids : [...ids, `tenant/${tenant}`];
}

/**
 * Applies the state of resources to the streams of a node: which streams must exist, which are in a grace period, and
 * which may write on a full disk.
 *
 * A stream's _owner_ is the resource that declares it: a stream document, a history or a bridge. When a change of the
 * owner lowers the retention, the discarded records stay on disk for a _grace period_, hidden from readers, so that a
 * rollback brings them back. The _reserve_ is disk space that ordinary writes may not use. A _shrinking_ stream, whose
 * limits were lowered on a low disk, may use it, because it must write before it can delete.
 */
export class StreamOwners {
  readonly #resources: DataOwners;
  readonly #clock: Clock;
  readonly #shrinksUntilMs = new Map<string, number>();

  constructor(owners: DataOwners, clock: Clock) {
    this.#resources = owners;
    this.#clock = clock;
  }

  /** Returns true if a resource would recreate the stream after a removal. */
  isDeclared(stream: string): boolean {
    return listOwnerIds(stream).some((id) => this.#resources.exists(id));
  }

  /** Resolves with true if a resource of the kind `stream` has this name, even one that runs only on other nodes. */
  hasResource(stream: string): Promise<boolean> {
    return this.#resources.stillExists(`stream/${stream}`);
  }

  /** Returns true if disk space is low. The node then does not retain the hidden records of grace periods. */
  isDiskLow(): boolean {
    return this.#resources.isDiskLow();
  }

  /**
   * Call it before a new definition is stored. If the definition lowers a limit while the disk is low, the stream
   * counts as shrinking for `shrinkMs`.
   */
  noteChange(stream: string, before: StreamDefinition, after: StreamDefinition): void {
    const nowMs = this.#clock.now();
    for (const [name, untilMs] of this.#shrinksUntilMs) if (untilMs < nowMs) this.#shrinksUntilMs.delete(name);
    const stopsRefusing = before.whenFull === 'refuse' && after.whenFull !== 'refuse';
    // A change frees space if it lowers a retention limit (`texts` has one description for each), or lets a full stream
    // drop its oldest records instead of refusing new ones.
    if (!this.#resources.isDiskLow() || (!stopsRefusing && findRetentionLoss(before, after).texts.length === 0)) return;
    this.#shrinksUntilMs.set(stream, nowMs + shrinkMs);
  }

  /**
   * Returns true if the disk is low, and the retention limits of the stream or of its owner were lowered. The owner is
   * checked too, because a stream whose replicas are all full may have no leader, so that nobody applies the new limits
   * to its definition and calls `noteChange`.
   */
  isShrinking(stream: string): boolean {
    if (!this.#resources.isDiskLow()) return false;
    if (this.#clock.now() < (this.#shrinksUntilMs.get(stream) ?? -Infinity)) return true;
    return listLimitingIds(stream).some((id) => this.#resources.listGracePeriods(id).length > 0);
  }

  /** Implements `StateStore.usesReserve`: the state of a shrinking stream may use the disk reserve. */
  readonly usesReserve = (table: string, key: string): boolean => {
    // The two tables of stream metadata are keyed by the stream's name. The other tables have it in their own name.
    const isRow = table === streamsTable || table === heldTable;
    const stream = isRow ? key : /^(?:consumers|positions|origins)\/(.+)/.exec(table)?.[1];
    return stream !== undefined && this.isShrinking(stream);
  };

  /**
   * Wraps logs so that they apply the grace periods of their streams' resources. A follower passes its leader's grace
   * period as `findGrace`, which takes precedence.
   */
  wrap(logs: Logs): Logs {
    const open: Logs['open'] = (name, options) => {
      if (!name.startsWith(logName(''))) return logs.open(name, options);
      const stream = name.slice(logName('').length);
      // The logs of a history get no grace period here. A history applies it itself, so that data which a user erases
      // is still deleted immediately. A history deletes data by writing to its `commits` stream, so that stream may use
      // the reserve.
      const historyPurpose = /^history\..+\.(inbox|commits|young|days|hours)(?:\.part-\d+|\.\d+-of-\d+)?$/.exec(
        stream,
      )?.[1];
      if (historyPurpose !== undefined) {
        return logs.open(name, {
          ...options,
          usesReserve: () => historyPurpose === 'commits' && this.isShrinking(stream),
        });
      }
      const findGrace = (): LogGrace | undefined =>
        this.isDiskLow() ? undefined : (options?.findGrace?.() ?? this.#findGrace(stream));
      return logs.open(name, { ...options, findGrace });
    };
    return { open, list: () => logs.list(), remove: (name) => logs.remove(name) };
  }

  /** Returns the limits from before the retention was lowered, or `undefined` if the stream is in no grace period. */
  #findGrace(stream: string): LogGrace | undefined {
    const earlierLimits = this.#resources.findLimitsDuringGrace(listLimitingIds(stream));
    if (earlierLimits === undefined) return undefined;
    // The discarded records of a bridge's queue stay readable. If they were hidden, the bridge would move past them,
    // and would not send them even after a rollback.
    const isReadable = stream.startsWith('bridge.');
    return {
      ...withoutUndefined({
        ageMs: earlierLimits['ageMs'],
        bytes: earlierLimits['bytes'],
        records: earlierLimits['events'],
      }),
      isReadable,
      // Trimming deletes the records that all consumers have acknowledged. It may continue during the grace period if
      // the earlier limits would have deleted those records too, which `acknowledged: 0` indicates.
      allowsTrim: isReadable || earlierLimits['acknowledged'] === 0,
    };
  }
}
