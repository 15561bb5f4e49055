import { ByteWriter } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { type ClusterError, withoutCode } from '../../../base/errors.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import { type VoterResponse, writeResponse } from '../machine/responses.ts';
import type { KeyStore } from '../machine/key-store.ts';
import type { Query } from '../machine/requests.ts';
import type { RegistryListing } from '../api/registry-backend.ts';
import type { Channel } from './channel.ts';

/** Size at which buffered responses are sent without waiting for the end of the turn. */
const flushBytes = 0x4_0000;
const followsMax = 100_000;
/**
 * Number of revisions between progress reports, which are empty `changes` responses. They advance the revision of a
 * watch whose path rarely changes, so that it can resume at the next leader before that revision is compacted.
 */
const progressRevisions = 1000;

/**
 * The server side of one client's channel to the embedded registry. `RegistryServer` creates one for each connection.
 * It tracks the client's watches (called *follows* in the protocol), and batches the responses of one event-loop turn.
 */
export class Caller {
  readonly #channel: Channel;
  readonly #clock: Clock;
  readonly #follows = new Map<number, Unlisten>();
  #writer: ByteWriter | undefined;
  /** Revision of the last progress report. */
  #reportedRevision = 0;
  #isClosed = false;

  constructor(channel: Channel, clock: Clock) {
    this.#channel = channel;
    this.#clock = clock;
  }

  respond(response: VoterResponse): void {
    if (this.#isClosed) return;
    if (this.#writer === undefined) this.#clock.afterTurn(() => this.flush());
    this.#writer ??= new ByteWriter();
    writeResponse(this.#writer, response);
    if (this.#writer.length >= flushBytes) this.flush();
  }

  /**
   * Responds to request `id`. `value` depends on the request: a commit's revision or 0 if it was refused, 1 or 0 for a
   * renewal, and 1 for a read or a watch.
   */
  result(id: number, value: number, listing?: RegistryListing): void {
    this.respond({ type: 'result', id, value, listing });
  }

  fail(id: number, { code, message }: Pick<ClusterError, 'code' | 'message'>): void {
    this.respond({ type: 'error', id, code, message: withoutCode(message) });
  }

  /** Responds to a `get` or `list` query, stale or not. */
  read({ type, id, subject }: Query, store: KeyStore): void {
    if (type === 'list' || type === 'stale-list') {
      this.result(id, 1, store.list(subject));
      return;
    }
    const entry = store.get(subject);
    this.result(id, 1, { revision: store.revision, entries: entry === undefined ? [] : [entry] });
  }

  /**
   * Starts a watch of the path `subject`, and sends the changes after revision `from`. Fails with `compacted` if the
   * store does not have them.
   */
  follow({ id, subject, revision: from }: Query, store: KeyStore): void {
    this.unfollow(id);
    if (this.#isClosed || this.#follows.size >= followsMax) {
      this.fail(id, { code: 'too-large', message: `a node may have at most ${followsMax} watches` });
      return;
    }
    const unfollow =
      from > store.revision
        ? undefined
        : store.feed.follow(subject, from, (revision, changes) =>
            this.respond({ type: 'changes', id, revision, changes }),
          );
    if (unfollow === undefined) {
      this.fail(id, {
        code: 'compacted',
        message: `the changes after revision ${from} are not known; watch without a revision`,
      });
      return;
    }
    this.#follows.set(id, unfollow);
    this.result(id, 1);
  }

  unfollow(id: number): void {
    this.#follows.get(id)?.();
    this.#follows.delete(id);
  }

  unfollowAll(): void {
    for (const id of this.#follows.keys()) this.unfollow(id);
  }

  reportProgress(revision: number): void {
    if (revision - this.#reportedRevision < progressRevisions) return;
    this.#reportedRevision = revision;
    for (const id of this.#follows.keys()) this.respond({ type: 'changes', id, revision, changes: [] });
  }

  flush(): void {
    if (this.#writer !== undefined) this.#channel.send(this.#writer.view());
    this.#writer = undefined;
  }

  close(): void {
    this.flush();
    this.#isClosed = true;
    this.unfollowAll();
    this.#channel.close();
  }
}
