import { must } from '../../../base/assert.ts';
import { ClusterError, errorText, withoutCode } from '../../../base/errors.ts';
import { createYield } from '../../../base/time/turns.ts';
import { sleep } from '../../../base/time/waiting.ts';
import { quotaRetryMs } from '../../../expression/budget.ts';
import type { RuleMessage } from '../api.ts';
import type { RuleReplay } from '../cluster/rule-results.ts';
import { createTracker, findQuota, type RuleParts } from '../rule-parts.ts';
import { stateKeyOf } from '../state/alarm-topic.ts';
import type { ExplainedLetter, StoredLetter, StoredLetters } from './dead-letter.ts';
import type { DeadLetterWriter } from './dead-letter-writer.ts';

export interface LetterReplayDeps {
  readonly parts: RuleParts;
  readonly writer: DeadLetterWriter;
  /** Also replays the letters that can send a command. */
  readonly sendsCommands: boolean;
  readonly isPaused: () => boolean;
}

/** Letters that are replayed together, and then deleted. A replay that is interrupted repeats at most these. */
const batchSize = 32;

/**
 * One replay of the dead letters of a rule, with the current version of the rule. The letters of one key run in order.
 * A letter that fails again, or is skipped, is appended to the stream before the old one is deleted.
 */
export class LetterReplay {
  readonly #deps: LetterReplayDeps;
  readonly #stored: StoredLetters;
  readonly #counts = { replayed: 0, failed: 0, skipped: 0 };
  readonly #yield: () => Promise<void>;
  /** Sequence of the first letter that has not been deleted. */
  #position: number;

  constructor(deps: LetterReplayDeps, stored: StoredLetters) {
    [this.#deps, this.#stored, this.#position] = [deps, stored, stored.first];
    this.#yield = createYield(deps.parts.deps.clock);
  }

  get progress(): RuleReplay {
    return { ...this.#counts, left: Math.max(0, this.#stored.end - this.#position) };
  }

  /** Rejects if the rule stops or is paused, or if the stream fails. The remaining letters then stay. */
  async run(): Promise<void> {
    const batch: StoredLetter[] = [];
    for await (const letter of this.#stored.letters) {
      if (batch.push(letter) === batchSize) await this.#runBatch(batch.splice(0), letter.sequence);
    }
    if (this.#position < this.#stored.end) await this.#runBatch(batch, this.#stored.end - 1);
  }

  async #runBatch(batch: readonly StoredLetter[], lastSequence: number): Promise<void> {
    const byKey = Map.groupBy(batch, ({ letter: { event } }) =>
      event?.output === undefined ? event?.topic : stateKeyOf(event),
    );
    const runs = Array.from(byKey.values(), async (letters) => {
      for (const letter of letters) await this.#runLetter(letter);
    });
    // Wait for all letters before failing, so that the next replay does not run beside them.
    await Promise.allSettled(runs);
    await Promise.all(runs);
    await this.#stored.acknowledge(lastSequence);
    this.#position = lastSequence + 1;
  }

  async #runLetter(stored: StoredLetter): Promise<void> {
    const { parts, writer, sendsCommands } = this.#deps;
    await this.#awaitCapacity();
    const { letter } = stored;
    const isSkipped = !sendsCommands && must(parts.version().flow, 'the flow of a rule').mayCommand(letter);
    const again = isSkipped || letter.event === undefined ? stored : await this.#runAction(stored, letter.event);
    if (again !== undefined) await writer.keepAgain(again);
    this.#counts[isSkipped ? 'skipped' : again === undefined ? 'replayed' : 'failed'] += 1;
  }

  /** Resolves with the letter that replaces this one, or with `undefined` if its action is complete. */
  async #runAction({ letter, step }: StoredLetter, event: RuleMessage): Promise<ExplainedLetter | undefined> {
    const { parts, sendsCommands } = this.#deps;
    const { flow, removed } = parts.version();
    const tracker = createTracker(parts);
    // Stays if the rule stops before it has the attributes of the device.
    let again: ExplainedLetter | undefined = { letter, step, reason: 'the rule has stopped' };
    const run = async (message: RuleMessage): Promise<void> => {
      if (parts.tenancy.kind === 'operator') parts.tenancy.queue.outputScheduler.beginEvent();
      if (letter.notice === undefined) {
        again = await must(flow, 'the flow of a rule').replay(letter, message, sendsCommands);
        return;
      }
      again = await parts.messages.sendAgain(message, letter.notice).then(
        () => undefined,
        (error: unknown) => ({ letter, step, reason: withoutCode(errorText(error)) }),
      );
    };
    const message = tracker?.attach(event) ?? event;
    const findDevice = (): string | undefined => removed.findClusterDeviceName({ key: stateKeyOf(event) });
    const attributes = parts.attributes();
    await (attributes === undefined ? run(message) : attributes.runOutput(message, run, findDevice));
    if ((await tracker?.whenStored()) === false || parts.cancel.cancelled) throw createStoppedError();
    return again;
  }

  /** Yields to the event loop, and waits while the rule's tenant is out of CPU time. */
  async #awaitCapacity(): Promise<void> {
    const { parts, isPaused } = this.#deps;
    const { clock } = parts.deps;
    await this.#yield();
    for (;;) {
      if (parts.cancel.cancelled) throw createStoppedError();
      if (isPaused()) throw new ClusterError('conflict', 'the rule is paused; resume it, and replay again');
      if (findQuota(parts)?.budget.isLowFor('work') !== true) return;
      await sleep(clock, quotaRetryMs);
    }
  }
}

function createStoppedError(): ClusterError {
  return new ClusterError('unavailable', 'the rule has stopped on this node; replay again');
}
