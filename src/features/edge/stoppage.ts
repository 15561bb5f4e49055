import { ClusterError, type ErrorCode } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import type { NodeHealth } from '../../host/node-health.ts';

/** Destinations to which a stoppage is reported. */
export interface StoppageParts {
  /** The health warnings of the node. */
  readonly concerns: NodeHealth;
  readonly logger: Logger;
}

const changeDefinition = 'Change the definition that the message names. The transfer then resumes automatically.';
const excludeRecord = 'A record cannot be stored. Change the topics of the source so that they leave it out.';
const update = 'Upgrade the edge or the hub, whichever is older. The transfer then resumes automatically.';

/** Remedies for the errors that need an operator. All other errors count as transient. */
const remedies: Readonly<Partial<Record<ErrorCode, string>>> = {
  unauthorized:
    'Correct the key or the certificate of the edge, or its account at the hub. The transfer then resumes automatically.',
  'invalid-options': changeDefinition,
  'invalid-topic': changeDefinition,
  'invalid-value': excludeRecord,
  'too-large': excludeRecord,
  incompatible: update,
  protocol: update,
  damaged: 'Save the records of the source that were not collected. Then remove the source and define it again.',
};

/**
 * Reports, as a warning and in the log, that the copying of stream records (a transfer), such as from an edge to its
 * hub, is stopped until an operator intervenes. Its owner keeps retrying, so that it notices the fix. `subject` names
 * the transfer in the warning.
 */
export class Stoppage {
  readonly #subject: string;
  readonly #parts: StoppageParts;
  #reason: string | undefined;
  #clearWarning: () => void = () => undefined;

  constructor(subject: string, parts: StoppageParts) {
    this.#subject = subject;
    this.#parts = parts;
  }

  /** Reason why the transfer has stopped. It is `undefined` while the transfer works, or has only transient errors. */
  get reason(): string | undefined {
    return this.#reason;
  }

  /** Reports an error that needs an operator, and returns true. Returns false for a transient error. */
  report(error: unknown): boolean {
    const { code, message } = ClusterError.from(error, 'internal');
    const remedy = remedies[code];
    if (remedy === undefined) return false;
    const { concerns, logger } = this.#parts;
    const subject = this.#subject;
    if (this.#reason === undefined) logger.error('a transfer of records has stopped', { subject, error, remedy });
    this.#reason = message;
    this.#clearWarning = concerns.raise({ check: 'edge', kind: 'stopped', subject, message, remedy });
    return true;
  }

  /** Clears the warning, because the transfer works again or was removed. */
  end(): void {
    this.#reason = undefined;
    this.#clearWarning();
  }
}
