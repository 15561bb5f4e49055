/**
 * Connects the `notify` steps of a rule with the rule's queue of unsent messages. A message waits in that queue after a
 * failed attempt, or while the *repeat limit* suppresses it (the step's option `every`, which allows one message per
 * key and period).
 *
 * The rule may be edited while a message waits. The message therefore stores *marks*, fingerprints of the step that
 * wrote it, by which the running version of the rule finds the step that must send it.
 *
 * A *receiver* is a separately configured destination, such as a mailbox, a webhook or a chat. *Joining* combines
 * several queued messages into one.
 */
import { type ClusterError, readField } from '../../../base/errors.ts';
import { hashText } from '../../../base/hash.ts';
import type { RuleContext, RuleMessage } from '../api.ts';

/**
 * Resends a stored message. `limitKey` is the key by which the repeat limit counts it. With `to`, a mail goes only to
 * those addresses. Resolves with 0 if it was sent, or else with the milliseconds until the repeat limit may allow it.
 */
type Resend = (event: RuleMessage, text: string, limitKey: string, to?: readonly string[]) => Promise<number>;

/** A running `notify` step. */
export interface RunningNotifyStep {
  /** Position of the step in its rule. It changes when steps are inserted or removed. */
  readonly path: string;
  readonly name: string | undefined;
  /**
   * `target` is a hash of the step's recipients, and `text` a hash of its message template, both as written in the rule
   * file. The marks are built from them.
   */
  readonly target: string;
  readonly text: string;
  readonly send: Resend;
  /** True if `send` may read this variable of the rule. Only such variables are stored with a queued message. */
  readonly needsVariable: (variable: string) => boolean;
}

/** One message of a `notify` step. */
export interface StepMessage {
  readonly context: RuleContext;
  readonly event: RuleMessage;
  readonly text: string;
  /** The key of the repeat limit. Set only for a step with `every`. */
  readonly limitKey: string | undefined;
  /** Identifies the recipients. Messages with different addresses are never joined. */
  readonly address: string;
  /** If set, queued messages are joined up to this length. */
  readonly joinedBytesMax: number | undefined;
}

/** The interface through which steps queue their messages and report outcomes. `RuleMessages` implements it. */
export interface StepMessages {
  sendToReceiver(receiver: string, message: Pick<StepMessage, 'context' | 'event' | 'text'>): Promise<void>;
  /** Checks whether an edge sends the same message about an alarm. Returns `undefined` if none can. Never rejects. */
  checkAnnouncedAtEdge(message: StepMessage): Promise<boolean> | undefined;
  /** Queues a message that its repeat limit suppresses for another `waitMs`. */
  hold(message: StepMessage, waitMs: number): Promise<void>;
  /** Reports a failed attempt. `isLast` is true if the message must not be retried. */
  failed(message: StepMessage, cause: ClusterError, isLast: boolean): Promise<void>;
  /** Reports a successful attempt. `isForReceiver` is true if the message was only handed to a receiver. */
  sent(message: StepMessage, isForReceiver: boolean): void;
}

/** Maximum length of a joined message, which fits every chat service. */
export const chatBytesMax = 2000;

/** The `notify` steps of one version of a rule, by path. */
export class NotifySteps {
  readonly messages: StepMessages;
  readonly senders: Map<string, RunningNotifyStep> = new Map();
  /**
   * Index of the steps by mark, built on first use, when all steps are known. A mark that several steps share maps to
   * `undefined`.
   */
  #byMark: Map<string, RunningNotifyStep | undefined> | undefined;

  constructor(messages: StepMessages) {
    this.messages = messages;
  }

  /**
   * Returns the `NotifySteps` that a running rule puts into the context of each step, or `undefined` outside such a
   * rule.
   */
  static of(context: RuleContext): NotifySteps | undefined {
    const steps = readField(context, 'notifySteps');
    return steps instanceof NotifySteps ? steps : undefined;
  }

  /**
   * Returns the marks by which a later version of the rule can recognize the step at `path`, most reliable first. Marks
   * that another step shares are omitted. The path alone is not a mark: after a step has been inserted, the same path
   * names another step, which would send the message to the wrong people.
   */
  marksOf(path: string): readonly string[] {
    const sender = this.senders.get(path);
    return sender === undefined ? [] : toMarks(sender).filter((mark) => this.#findByUniqueMark(mark) === sender);
  }

  /** Finds the step that wrote a message with these marks. */
  find(marks: readonly string[]): RunningNotifyStep | undefined {
    return marks.map((mark) => this.#findByUniqueMark(mark)).find((sender) => sender !== undefined);
  }

  #findByUniqueMark(mark: string): RunningNotifyStep | undefined {
    if (this.#byMark === undefined) {
      this.#byMark = new Map();
      for (const sender of this.senders.values()) {
        for (const senderMark of toMarks(sender)) {
          this.#byMark.set(senderMark, this.#byMark.has(senderMark) ? undefined : sender);
        }
      }
    }
    return this.#byMark.get(mark);
  }
}

/** Hashes a string. Two 32-bit hashes with different seeds are combined, to make collisions unlikely. */
export function toHash(text: string): string {
  return `${hashText(text, 1) >>> 0}.${hashText(text, 2) >>> 0}`;
}

/** Returns all marks of a step, from the most to the least specific, so that one survives most edits of the rule. */
function toMarks({ path, name, target, text }: RunningNotifyStep): readonly string[] {
  const marks = [`${path} ${target} ${text}`, `${target} ${text}`, `to ${target}`, `text ${text}`];
  return name === undefined ? marks : [`name ${name}`, ...marks];
}
