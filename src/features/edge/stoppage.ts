import { ClusterError, type ErrorCode } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';
import type { Concerns } from '../../host/concerns.js';

/** What a stoppage is reported to. */
export interface StoppageParts {
  readonly concerns: Concerns;
  readonly logger: Logger;
}

const changeDefinition = 'Change the definition that the message names. The transfer then resumes automatically.';
const leaveOut = 'A record cannot be stored. Change the topics of the source so that they leave it out.';
const update = 'Update the nodes of both sides to one release. The transfer then resumes automatically.';

/** The errors that do not pass by themselves, with what a person can do. */
const remedies: Readonly<Partial<Record<ErrorCode, string>>> = {
  unauthorized:
    'Correct the key or the certificate of the edge, or its account at the hub. The transfer then resumes automatically.',
  'invalid-options': changeDefinition,
  'invalid-topic': changeDefinition,
  'invalid-value': leaveOut,
  'too-large': leaveOut,
  incompatible: update,
  protocol: update,
  damaged: 'Save the records of the source that were not collected. Then remove the source and define it again.',
};

/** Shows an operator and the program that a transfer needs a person. Its owner goes on trying, so that it notices the repair. */
export class Stoppage {
  readonly #subject: string;
  readonly #parts: StoppageParts;
  #reason: string | undefined;
  #clear: () => void = () => undefined;

  constructor(subject: string, parts: StoppageParts) {
    this.#subject = subject;
    this.#parts = parts;
  }

  /** Why the transfer has stopped; `undefined` while it works, or waits for something that comes back by itself. */
  get reason(): string | undefined {
    return this.#reason;
  }

  /** Returns false for an error that passes by itself, and reports every other one. */
  report(error: unknown): boolean {
    const { code, message } = ClusterError.from(error, 'internal');
    const remedy = remedies[code];
    if (remedy === undefined) return false;
    const { concerns, logger } = this.#parts;
    const subject = this.#subject;
    if (this.#reason === undefined) logger.error('a transfer of records has stopped', { subject, error, remedy });
    this.#reason = message;
    this.#clear = concerns.raise({ check: 'edge', kind: 'stopped', subject, message, remedy });
    return true;
  }

  /** The transfer works again, or is not wanted any more. */
  end(): void {
    this.#reason = undefined;
    this.#clear();
  }
}
