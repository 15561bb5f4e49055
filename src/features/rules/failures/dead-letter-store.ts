import { replayedLetterHeader, ruleReplayConsumer } from '../../../cluster/access/system-names.ts';
import { toClusterTopic } from '../../../cluster/access/tenant-bus.ts';
import { outsideCalls } from '../../../cluster/rpc/call-scope.ts';
import { readField } from '../../../base/errors.ts';
import { findTenant, stripTenantPrefixes, toClusterName, toOwnName } from '../../../base/tenant-names.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import type { EventStream } from '../../../state/streams/api.ts';
import { streams } from '../../../state/streams/feature.ts';
import {
  type DeadLetterStore,
  type ExplainedLetter,
  isDeadLetter,
  type StoredLetter,
  type StoredLetters,
} from './dead-letter.ts';

/** Size of a rule's dead-letter stream, at which it refuses further letters. */
const deadLetterBytesMax = 1024 * 1024 * 1024;
const reasonLengthMax = 1000;
/** How long the error of a failed attempt to create the stream is reused. A cluster without data fails every time. */
const reopenAfterMs = 1000;
const reasonHeader = 'dead-letter-reason';
const stepHeader = 'dead-letter-step';

const noLetters: StoredLetters = { first: 1, end: 1, letters: [], acknowledge: async () => undefined };

/**
 * Stores the dead letters of a rule in the stream `rule.NAME.dead`, as consumers and bridges store theirs. The stream
 * of a tenant's rule is one of that tenant's streams.
 */
export class DeadLetterStream implements DeadLetterStore {
  readonly name: string;
  readonly #node: FeatureHost;
  readonly #tenant: string | undefined;
  #opening: Promise<EventStream> | undefined;
  #reopenAtMs = Infinity;

  constructor(node: FeatureHost, rule: string) {
    this.name = `rule.${toOwnName(rule)}.dead`;
    this.#node = node;
    this.#tenant = findTenant(rule);
  }

  async append({ letter, step, reason, isReplayed = false }: ExplainedLetter, id: string): Promise<void> {
    const tenant = this.#tenant;
    // The output of a timer has no topic.
    const topic = letter.event?.topic === undefined || letter.event.topic === '' ? `/${this.name}` : letter.event.topic;
    const shown = tenant === undefined ? reason : stripTenantPrefixes(tenant, reason);
    const options = {
      id,
      topic: tenant === undefined ? topic : toClusterTopic(tenant, topic),
      headers: {
        [reasonHeader]: shown.slice(0, reasonLengthMax).toWellFormed(),
        [stepHeader]: step,
        ...(isReplayed && { [replayedLetterHeader]: 'true' }),
      },
    };
    const opening = this.#openOrCreate();
    try {
      await (await opening).append(letter, options);
    } catch (error) {
      if (readField(error, 'code') !== 'not-found') throw error;
      // Removing the stream is how an operator discards the letters.
      if (this.#opening === opening) this.#opening = undefined;
      await (await this.#openOrCreate()).append(letter, options);
    }
  }

  async open(): Promise<StoredLetters> {
    const stream = await this.#find();
    if (stream === undefined) return noLetters;
    const { id, first: oldest = 1, next: end = 1, consumers = [] } = await stream.info();
    const first = Math.max(oldest, consumers.find(({ name }) => name === ruleReplayConsumer)?.position ?? 1);
    const acknowledge = async (sequence: number): Promise<void> => {
      // A stream that was removed and created again has other letters at these sequences.
      if ((await stream.info()).id === id) await stream.consumer(ruleReplayConsumer).acknowledge(sequence);
    };
    return { first, end, letters: first < end ? readLetters(stream, first, end) : [], acknowledge };
  }

  #openOrCreate(): Promise<EventStream> {
    const { clock } = this.#node.parts;
    if (this.#opening !== undefined && clock.now() < this.#reopenAtMs) return this.#opening;
    this.#reopenAtMs = Infinity;
    // An existing stream is not defined again, because an operator may have changed its size.
    this.#opening = outsideCalls(async () => (await this.#find()) ?? this.#create()).catch((error: unknown) => {
      this.#reopenAtMs = clock.now() + reopenAfterMs;
      throw error;
    });
    return this.#opening;
  }

  async #find(): Promise<EventStream | undefined> {
    try {
      return await this.#node.api(streams).open(toClusterName(this.#tenant, this.name));
    } catch (error) {
      if (readField(error, 'code') === 'not-found') return undefined;
      throw error;
    }
  }

  #create(): Promise<EventStream> {
    const tenant = this.#tenant === undefined ? undefined : this.#node.parts.access.findTenant(this.#tenant);
    const bytes = Math.min(deadLetterBytesMax, tenant?.streamBytesMax ?? Infinity);
    const definition = { retention: { bytes, untilAcknowledged: true }, whenFull: 'refuse' } as const;
    return this.#node.api(streams).define(toClusterName(this.#tenant, this.name), definition);
  }
}

/**
 * Skips records that no rule has written. Clients cannot set headers that begin with `dead-letter-`, so the permission
 * to append to the stream does not let them run the actions of the rule.
 */
async function* readLetters(stream: EventStream, first: number, end: number): AsyncGenerator<StoredLetter> {
  for await (const { value, headers, sequence } of stream.read({ from: { sequence: first }, untilNow: true })) {
    if (sequence >= end) return;
    const { [stepHeader]: step, [reasonHeader]: reason = '' } = headers;
    if (step !== undefined && isDeadLetter(value)) yield { letter: value, step, reason, sequence };
  }
}
