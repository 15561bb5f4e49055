import { type ClusterError, readField } from '../../../base/errors.js';
import { hashText } from '../../../base/hash.js';
import type { RuleContext, RuleMessage } from '../api.js';

/** Sends a stored text, with `to` only to those addresses of its mail. Resolves with 0, or with the time after which the limit of the step may be open. */
type SendAgain = (event: RuleMessage, text: string, limitKey: string, to?: readonly string[]) => Promise<number>;

/** A running step `notify`. */
export interface Sender {
  readonly path: string;
  readonly name: string | undefined;
  /** Hashes of what the rule file says about the people who get its messages, and about its text. */
  readonly target: string;
  readonly text: string;
  readonly send: SendAgain;
  /** False for a variable that `send` does not read. */
  readonly needs: (variable: string) => boolean;
}

/** One message of a step `notify`. */
export interface StepMessage {
  readonly context: RuleContext;
  readonly event: RuleMessage;
  readonly text: string;
  /** Only for a step with `every`. */
  readonly limitKey: string | undefined;
  /** Texts for different addresses are never joined. */
  readonly address: string;
  /** With it, the texts that wait are joined up to this length. */
  readonly joinedBytesMax: number | undefined;
}

/** Where the steps of a rule leave their messages. See `RuleMessages`. */
export interface StepMessages {
  tell(receiver: string, given: Pick<StepMessage, 'context' | 'event' | 'text'>): Promise<void>;
  hold(given: StepMessage, waitMs: number): Promise<void>;
  failed(given: StepMessage, cause: ClusterError, isLast: boolean): Promise<void>;
  sent(given: StepMessage, isForReceiver: boolean): void;
}

/** Joined texts fit each chat. */
export const chatBytesMax = 2000;

/** The steps `notify` of one version of a rule, by their paths. */
export class NotifySteps {
  readonly messages: StepMessages;
  readonly senders: Map<string, Sender> = new Map();
  /** Made at its first use, when all steps are known. A mark that several steps have names none. */
  #byMark: Map<string, Sender | undefined> | undefined;

  constructor(messages: StepMessages) {
    this.messages = messages;
  }

  /** Only the steps of a running rule have it. */
  static of(context: RuleContext): NotifySteps | undefined {
    const steps = readField(context, 'notifySteps');
    return steps instanceof NotifySteps ? steps : undefined;
  }

  /** What a later version of the rule can know this step by, the surest first. Its path alone would lead a message to other people. */
  marksOf(path: string): readonly string[] {
    const sender = this.senders.get(path);
    return sender === undefined ? [] : toMarks(sender).filter((mark) => this.#findOnly(mark) === sender);
  }

  /** The step that has written a message with these marks. */
  find(marks: readonly string[]): Sender | undefined {
    return marks.map((mark) => this.#findOnly(mark)).find((sender) => sender !== undefined);
  }

  #findOnly(mark: string): Sender | undefined {
    if (this.#byMark === undefined) {
      this.#byMark = new Map();
      for (const sender of this.senders.values()) {
        for (const own of toMarks(sender)) this.#byMark.set(own, this.#byMark.has(own) ? undefined : sender);
      }
    }
    return this.#byMark.get(mark);
  }
}

/** Two hashes, so that two addresses, events or steps are not taken for the same. */
export function toHash(text: string): string {
  return `${hashText(text, 1) >>> 0}.${hashText(text, 2) >>> 0}`;
}

function toMarks({ path, name, target, text }: Sender): readonly string[] {
  const marks = [`${path} ${target} ${text}`, `${target} ${text}`, `to ${target}`, `text ${text}`];
  return name === undefined ? marks : [`name ${name}`, ...marks];
}
