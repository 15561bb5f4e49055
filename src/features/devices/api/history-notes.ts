import type { BusApi } from '../../../cluster/bus/api.ts';
import { readField } from '../../../base/errors.ts';
import { LimitedLog } from '../../../base/limited-log.ts';
import { busRootOf, findTenant, toOwnName } from '../../../base/tenant-names.ts';
import { topicSegment } from '../../../base/topic.ts';
import { perNode } from '../../../host/host-of.ts';
import { traceTopicHeader } from '../../../io/metrics/tracing.ts';
import type { Sinks } from '../../../state/sinks/api.ts';
import { nodeSinksOf } from '../../../state/sinks/api/node-sinks-of.ts';

/** A command or an alarm change to record in the device history. */
export interface HistoryNote {
  readonly kind: 'command' | 'alarm';
  /** Product name, including the tenant prefix. Without a device, this is only the tenant prefix, or empty. */
  readonly product: string;
  readonly device: string | undefined;
  readonly timeMs: number;
  /** Name of the command, or of the rule that raised the alarm. */
  readonly name: string;
  readonly value: object;
  /** The only edge whose history stores the note, because its hub has a note of its own. */
  readonly onlyAt?: string;
  /**
   * Deduplication id, which is the same for each retry. With an id, `add` waits without a time limit until the note is
   * stored.
   */
  readonly id?: string | undefined;
}

export interface NotesDeps {
  readonly bus: () => BusApi;
  /** Publishes an event and waits until it is stored. */
  readonly durablePublisher: Pick<Sinks, 'awaitList' | 'isDurable' | 'keep' | 'keepOutput' | 'revision'>;
  readonly log: Pick<LimitedLog, 'warn'>;
  /** Returns true if other nodes may record a history that this node does not know about. */
  readonly mayRunOnOtherNode: () => boolean;
  /** The name of this cluster at its hub, if it is an edge. */
  readonly edge?: string | undefined;
}

/**
 * With this header, an event goes only to subscriptions that name its topic explicitly, and not to catch-all patterns.
 */
const internalEventHeaders = { [traceTopicHeader]: '' };

/**
 * Publishes commands and alarm changes as internal events, called notes, so that the device history can record them
 * next to the readings. No other bus event carries this information. External clients cannot publish on these topics:
 *
 * - `/scalebus/history/{product}/{device}/command`
 * - `/scalebus/history/{product}/{device}/alarm`
 * - `/scalebus/history/alarm`
 */
export class HistoryNotes {
  readonly #deps: NotesDeps;
  /** Whether a product has a history. Undefined unless the `history` feature runs on this node. */
  #hasHistory: ((product: string) => boolean) | undefined;

  constructor(deps: NotesDeps) {
    this.#deps = deps;
  }

  /** False if it is certain that no product has a history. */
  get isOn(): boolean {
    return this.#hasHistory !== undefined || this.#deps.mayRunOnOtherNode();
  }

  /** The name of this cluster at its hub, if it is an edge. */
  get edge(): string | undefined {
    return this.#deps.edge;
  }

  /** Called by the `history` feature to enable notes. */
  switchOn(hasHistory: (product: string) => boolean): void {
    this.#hasHistory = hasHistory;
  }

  isRecorded(product: string): boolean {
    return this.#hasHistory?.(product) === true || this.#deps.mayRunOnOtherNode();
  }

  /**
   * Publishes a note. Call it only if `isRecorded` is true for the product. Resolves with false if the caller should
   * retry. Logs failures and never rejects.
   */
  async add({ kind, product, device, id, ...value }: HistoryNote): Promise<boolean> {
    const { bus, durablePublisher, log } = this.#deps;
    const devicePath = device === undefined ? '' : `/${topicSegment(toOwnName(product))}/${topicSegment(device)}`;
    const topic = `${busRootOf(findTenant(product))}/scalebus/history${devicePath}/${kind}`;
    const warn = (error: unknown): void => log.warn('the history is missing a command or an alarm', { topic, error });
    try {
      if (!durablePublisher.isDurable) {
        bus().publish(topic, value, { headers: internalEventHeaders });
        return true;
      }
      if (durablePublisher.revision === undefined) await durablePublisher.awaitList();
      // Both calls wait until the note is stored, which is the outcome `kept`. `keepOutput` also deduplicates by id.
      const outcome = await (id === undefined
        ? durablePublisher.keep(topic, value, { headers: internalEventHeaders })
        : durablePublisher.keepOutput(topic, value, { headers: internalEventHeaders, id }).outcome);
      if (outcome.kind !== 'kept') warn(outcome.error);
      return outcome.kind !== 'retry';
    } catch (error) {
      warn(error);
      return true;
    }
  }
}

export const historyNotesOf = perNode('notes for the history', (host) => {
  const { logger, clock } = host.environment;
  const edge = readField(readField(host.options, 'edge'), 'name');
  return new HistoryNotes({
    edge: typeof edge === 'string' ? edge : undefined,
    bus: () => host.bus,
    durablePublisher: nodeSinksOf(host),
    log: new LimitedLog(logger, clock),
    // A node without a data directory cannot have the `history` option, so it checks whether a peer runs the history
    // service.
    mayRunOnOtherNode: () =>
      host.storage === undefined && host.clusterParts.rpc.instances('scalebus.history').length > 0,
  });
});
