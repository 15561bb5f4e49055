import { type CallerRetries, retriedByCaller, singleAttempt } from '../../cluster/rpc/machine/retry-policy.ts';
import type { RpcStream, ServiceClient } from '../../cluster/rpc/service-types.ts';
import { markAsMayHaveRun, ClusterError, isErrorCode, withoutCode } from '../../base/errors.ts';
import { isFailover } from '../../base/failures.ts';
import { consumerJoinFor040 } from '../../host/upgrade-from-0.4.ts';
import { type Chunk, chunkToBytes, readChunk } from './machine/chunk.ts';
import { packRecords } from './machine/packed-records.ts';
import type { ConsumerInfo, StreamDefinition, StreamInfo } from './api.ts';
import type { StartPoint } from './reading/start-point.ts';
import type {
  AppendResult,
  AppendHints,
  ChunkSource,
  ConsumerRequest,
  MemberPort,
  MemberSink,
  NewRecord,
  ReadRequest,
  Settlement,
  SourceInfo,
  StreamHost,
  Transfer,
} from './stream-host.ts';
import { PushQueue } from '../../base/collections/push-queue.ts';
import type { LeaderMessage, MemberMessage, SentResult, StreamMethods } from './stream-contract.ts';

/** Flow control credit of a reader, in chunks: 512 KiB in total. */
const chunksAhead = 2;
/**
 * Flow control credit of a consumer's member (see `RemoteMember`), in messages from the leader. One message can carry
 * many events, whose number the member limits separately with `request`.
 */
const messagesAhead = 64;

/**
 * The RPC client for the streams that another node leads. `NodeStreams` has one for each such node, and uses it through
 * the same `StreamHost` interface as its local streams. `stream-service.ts` is the server side.
 */
export class RemoteStreams implements StreamHost {
  readonly #client: ServiceClient<StreamMethods>;
  readonly #node: string;

  constructor(client: ServiceClient<StreamMethods>, node: string) {
    this.#client = client;
    this.#node = node;
  }

  /**
   * Appends a batch of records. Several records are sent _packed_ into one buffer, which is more compact than an array
   * of objects. The hints are:
   *
   * - `beatOf`: this node's name, if it is under load and sends its batches at a fixed interval. The leader may then
   *   wait briefly for the batches of other nodes, and sync them together.
   * - `isBrief`: nobody reads the receipts, so the leader may respond with one receipt for all records.
   * - `isRetried`: selects the errors that the caller retries itself, so that the RPC layer does not retry them too.
   */
  async append(
    stream: string,
    records: readonly NewRecord[],
    { beatOf, isBrief, isRetried }: AppendHints = {},
  ): Promise<readonly AppendResult[]> {
    const options = { node: this.#node, [retriedByCaller]: isRetried };
    // Packing gains nothing for a single record, which may also be too large to copy once more.
    const request =
      records.length > 1
        ? { stream, records: [], packed: packRecords(records), beatOf, isBrief }
        : { stream, records, beatOf };
    const results = await this.#mapMissingService(this.#client.append(request, options));
    const [firstResult] = results;
    const isSharedReceipt =
      isBrief === true && results.length === 1 && firstResult !== undefined && 'sequence' in firstResult;
    if (isSharedReceipt) return records.map(() => firstResult);
    if (results.length === records.length) return results.map(toResult);
    throw new ClusterError('protocol', `node ${this.#node} could not read the records for stream ${stream}`);
  }

  read(request: ReadRequest): Promise<ChunkSource> {
    const chunks = this.#client.read(request, { node: this.#node, credit: chunksAhead });
    const source = new RemoteChunks(chunks);
    return Promise.resolve({ next: () => this.#mapMissingService(source.next()), close: () => source.close() });
  }

  async join(request: ConsumerRequest, sink: MemberSink): Promise<MemberPort> {
    const member = new RemoteMember(sink);
    member.send({ kind: 'join', request: { ...request, ...consumerJoinFor040 } });
    const options = { node: this.#node, credit: messagesAhead, ...singleAttempt };
    await this.#mapMissingService(member.run(this.#client.consume(member.messages, options)));
    return member;
  }

  transferPosition(stream: string, log: string): Promise<number> {
    return this.#mapMissingService(
      this.#client.transferPosition({ stream, log }, { node: this.#node, ...singleAttempt }),
    );
  }

  transfer(stream: string, transfer: Transfer): Promise<number> {
    const chunk = chunkToBytes(transfer);
    const { log, from } = transfer;
    return this.#mapMissingService(
      this.#client.transfer({ stream, log, from, chunk }, { node: this.#node, ...singleAttempt }),
    );
  }

  info(stream: string): Promise<StreamInfo> {
    return this.#mapMissingService(this.#client.info({ stream }, { node: this.#node }));
  }

  async sourceInfo(stream: string, retries?: CallerRetries): Promise<SourceInfo> {
    const options = { node: this.#node, ...retries };
    const info = await this.#mapMissingService(this.#client.info({ stream, withLives: true }, options));
    if ('lives' in info) return info;
    throw new ClusterError('protocol', `node ${this.#node} has sent no generations of stream ${stream}`);
  }

  acknowledge(request: ConsumerRequest, upTo: number, retries?: CallerRetries): Promise<void> {
    return this.#mapMissingService(this.#client.acknowledge({ request, upTo }, { node: this.#node, ...retries }));
  }

  consumerInfo(request: ConsumerRequest): Promise<ConsumerInfo> {
    return this.#mapMissingService(this.#client.consumerInfo(request, { node: this.#node }));
  }

  resetConsumer(request: ConsumerRequest, from: StartPoint): Promise<void> {
    return this.#mapMissingService(this.#client.resetConsumer({ request, from }, { node: this.#node }));
  }

  removeConsumer(request: ConsumerRequest): Promise<void> {
    return this.#mapMissingService(this.#client.removeConsumer(request, { node: this.#node }));
  }

  create(stream: string, definition: StreamDefinition): Promise<void> {
    return this.#mapMissingService(this.#client.create({ stream, definition }, { node: this.#node }));
  }

  update(stream: string, definition: StreamDefinition, onlyRaises = false): Promise<void> {
    const options = { node: this.#node, [retriedByCaller]: isFailover };
    return this.#mapMissingService(this.#client.update({ stream, definition, onlyRaises }, options));
  }

  remove(stream: string): Promise<void> {
    return this.#mapMissingService(this.#client.remove({ stream }, { node: this.#node }));
  }

  /**
   * Converts the `not-found` of a missing service into `unavailable`, because a starting node has a link before it has
   * the service. Only a `not-found` from the handler itself (`ran`) means that the stream does not exist.
   */
  async #mapMissingService<T>(response: Promise<T>): Promise<T> {
    try {
      return await response;
    } catch (cause) {
      if (!(cause instanceof ClusterError) || cause.code !== 'not-found' || cause.ran === true) throw cause;
      throw new ClusterError('unavailable', `node ${this.#node} does not serve its streams now`, { cause });
    }
  }
}

function toResult(sent: SentResult): AppendResult {
  if (!('code' in sent)) return sent;
  const details = sent.reason === undefined ? undefined : { reason: sent.reason };
  const error = new ClusterError(isErrorCode(sent.code) ? sent.code : 'remote', withoutCode(sent.text), { details });
  // If the record may have been stored despite the error, the caller must know that the outcome is uncertain.
  return { error: sent.mayBeStored === true ? markAsMayHaveRun(error) : error };
}

/** The chunks of a stream that another node sends. */
export class RemoteChunks implements ChunkSource {
  readonly #chunks: AsyncIterator<Uint8Array>;

  constructor(chunks: RpcStream<Uint8Array>) {
    this.#chunks = chunks[Symbol.asyncIterator]();
  }

  async next(): Promise<Chunk | undefined> {
    const next = await this.#chunks.next();
    return next.done === true ? undefined : readChunk(next.value);
  }

  close(): void {
    // This only cancels the call, so its result does not matter.
    this.#chunks.return?.().catch(() => undefined);
  }
}

/**
 * The connection between a member of a consumer (one handler or loop of a program on this node) and the stream's leader
 * on another node. It sends credit and settlements, which are the results of handling events, and passes the delivered
 * events to `sink`.
 */
class RemoteMember implements MemberPort {
  readonly messages: PushQueue<MemberMessage> = new PushQueue();
  readonly #sink: MemberSink;
  /** The batches of settlements that the leader has not stored yet, by message number. */
  readonly #pendingSettlements = new Map<
    number,
    { readonly resolve: () => void; readonly reject: (error: unknown) => void }
  >();
  #lastNumber = 0;
  #hasLeft = false;

  constructor(sink: MemberSink) {
    this.#sink = sink;
  }

  send(message: MemberMessage): void {
    this.messages.push(message);
  }

  /**
   * Resolves when the leader has accepted the member. Its further messages are handled in the background until the call
   * ends.
   */
  async run(responses: AsyncIterable<LeaderMessage>): Promise<void> {
    const iterator = responses[Symbol.asyncIterator]();
    const first = await iterator.next();
    if (first.done === true) throw new ClusterError('unavailable', 'the leader of the stream refused the consumer');
    void this.#receive(iterator);
  }

  request(count: number): void {
    this.send({ kind: 'request', count });
  }

  settle(settlements: readonly Settlement[]): Promise<void> {
    return new Promise((resolve, reject) => {
      const number = (this.#lastNumber += 1);
      this.#pendingSettlements.set(number, { resolve, reject });
      this.send({ kind: 'settle', number, settlements });
    });
  }

  leave(isSettled = false): void {
    this.#hasLeft = true;
    // `settled` tells the leader that the program has reported on every event that it saw. Any other event that was
    // delivered to this member never reached the program, so that delivery does not count as a failed attempt.
    if (isSettled) this.send({ kind: 'settled' });
    this.messages.end();
  }

  async #receive(responses: AsyncIterator<LeaderMessage>): Promise<void> {
    let failure: unknown = new ClusterError('unavailable', 'the leader of the stream ended the consumer');
    try {
      for (let next = await responses.next(); next.done !== true; next = await responses.next()) {
        this.#onMessage(next.value);
      }
    } catch (error) {
      failure = error;
    }
    for (const { reject } of this.#pendingSettlements.values()) {
      reject(markAsMayHaveRun(ClusterError.from(failure, 'link-lost')));
    }
    this.#pendingSettlements.clear();
    if (!this.#hasLeft) this.#sink.end(failure);
  }

  #onMessage(message: LeaderMessage): void {
    if (message.kind === 'events') {
      this.#sink.deliver({ ...message, chunk: readChunk(message.chunk) });
    } else if (message.kind === 'stored') {
      this.#pendingSettlements.get(message.number)?.resolve();
      this.#pendingSettlements.delete(message.number);
    }
  }
}
