/**
 * The node-to-node RPC protocol of streams, by which any node appends to, reads and consumes a stream that another node
 * leads. `RemoteStreams` is the client, and `streamHandlers` the server.
 */
import { call, channel, defineService, stream } from '../../cluster/rpc/contract.ts';
import type { ConsumerInfo, StreamDefinition, StreamInfo } from './api.ts';
import type { StartPoint } from './reading/start-point.ts';
import type { AppendResult, ConsumerRequest, NewRecord, ReadRequest, Settlement, SourceInfo } from './stream-host.ts';

/**
 * The wire form of an `AppendResult`. An error cannot be encoded as data, so it is sent as its code, its message and
 * `details.reason`.
 */
export type SentResult =
  | Extract<AppendResult, { readonly sequence: number }>
  | { readonly code: string; readonly text: string; readonly mayBeStored?: boolean; readonly reason?: string };

/**
 * A message from a member of a consumer (one handler or loop of a program) to the stream's leader. The first one is
 * `join`. `request` grants credit for more events, and `settle` reports the results of handled ones (settlements).
 * `settled` is the last message of a member that leaves after it has reported on every event that its program has seen.
 */
export type MemberMessage =
  | { readonly kind: 'join'; readonly request: ConsumerRequest }
  | { readonly kind: 'request'; readonly count: number }
  | { readonly kind: 'settle'; readonly number: number; readonly settlements: readonly Settlement[] }
  | { readonly kind: 'settled' };

/** A message from the leader to a member. `stored` is the response to the `settle` with this number. */
export type LeaderMessage =
  | { readonly kind: 'joined' }
  | {
      readonly kind: 'events';
      readonly chunk: Uint8Array;
      /** For each event, the number of this delivery attempt. */
      readonly attempts: readonly number[];
      /**
       * True for a single event that is suspected of crashing its process, and must be handled while no other one runs
       * there.
       */
      readonly needsTurn?: boolean;
    }
  | { readonly kind: 'stored'; readonly number: number };

/** The wire form of a call to `StreamHost.append`. */
interface SentAppend {
  readonly stream: string;
  readonly records: readonly NewRecord[];
  /**
   * A compact replacement for `records`; see `packRecords`. A leader that cannot read it stores nothing and returns no
   * results.
   */
  readonly packed?: Uint8Array;
  /**
   * The sender's name, if it has batched the records at its regular interval under load (its beat). The leader may then
   * wait for the batches of other nodes.
   */
  readonly beatOf?: string | undefined;
  /** If set and all records are stored, the only result is the receipt of the last one. */
  readonly isBrief?: boolean | undefined;
}

/** The wire form of a `Transfer`: records of another log for a stream. */
export interface SentTransfer {
  readonly stream: string;
  readonly log: string;
  /** The stream must already have all records of that log before this sequence. */
  readonly from: number;
  readonly chunk: Uint8Array;
}

/** What a node has of some streams: the size of the files of each, which is 0 if it has none. */
export interface StreamFiles {
  readonly bytes: readonly number[];
  readonly isDiskFull: boolean;
}

/** The methods by which nodes use the streams that another node leads. */
export type StreamMethods = typeof streamContract.methods;

/** The internal service of every node that stores streams. */
export const streamContract = defineService('scalebus.streams', {
  version: '1.0.0',
  methods: {
    append: call<SentAppend, readonly SentResult[]>(),
    read: stream<ReadRequest, Uint8Array>({ raw: false }),
    consume: channel<MemberMessage, LeaderMessage>(),
    transferPosition: call<{ readonly stream: string; readonly log: string }, number>({ idempotent: true }),
    transfer: call<SentTransfer, number>({ idempotent: true }),
    // With `withLives`, the response includes the generations of the stream's log.
    info: call<{ readonly stream: string; readonly withLives?: boolean }, StreamInfo | SourceInfo>({
      idempotent: true,
    }),
    acknowledge: call<{ readonly request: ConsumerRequest; readonly upTo: number }>({ idempotent: true }),
    consumerInfo: call<ConsumerRequest, ConsumerInfo>({ idempotent: true }),
    resetConsumer: call<{ readonly request: ConsumerRequest; readonly from: StartPoint }>({ idempotent: true }),
    removeConsumer: call<ConsumerRequest>(),
    create: call<{ readonly stream: string; readonly definition: StreamDefinition }>({ idempotent: true }),
    // With `onlyRaises`, no setting is lowered.
    update: call<{ readonly stream: string; readonly definition: StreamDefinition; readonly onlyRaises?: boolean }>({
      idempotent: true,
    }),
    remove: call<{ readonly stream: string }>(),
    // Responds with true once every peer knows the streams that this node leads, or with false if one is slow.
    // Only nodes of 0.4.0 call it; see `streamMethodsFor040`.
    whenKnown: call<void, boolean>({ idempotent: true }),
    // Any node responds, whether or not it leads the streams.
    measureFiles: call<{ readonly streams: readonly string[] }, StreamFiles>({ idempotent: true }),
  },
});
