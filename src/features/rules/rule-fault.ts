import { ClusterError } from '../../base/errors.js';

/** A mistake in a rule file, with its position. Lines and columns begin at 1, as in editors. */
export interface RuleFault {
  readonly file: string;
  readonly line: number;
  readonly column: number;
  /** What the file needs at this position. */
  readonly expected: string;
  /** What the file has there. */
  readonly found: string;
  /** A line that works, for the field that has the mistake. */
  readonly example?: string;
}

/** One line, such as `cool.yaml:4:8: expected a condition, found a number`. Editors make a link of it. */
export function faultToText(fault: RuleFault): string {
  return `${fault.file}:${fault.line}:${fault.column}: expected ${fault.expected}, found ${fault.found}`;
}

/** All faults as one `invalid-options` error; its `details` are the faults. */
export function faultsToError(faults: readonly RuleFault[]): ClusterError {
  const lines = faults
    .map((fault, index) => {
      const { example } = fault;
      // Faults in one field share their example.
      const isShown = example !== undefined && example !== faults[index + 1]?.example;
      return isShown ? `${faultToText(fault)}\n  example: ${example}` : faultToText(fault);
    })
    .join('\n');
  return new ClusterError('invalid-options', `rules were refused:\n${lines}`, { details: faults });
}
