import { ClusterError } from '../../base/errors.ts';

/** An error in a rule file, with its position. Lines and columns begin at 1, as in editors. */
export interface RuleFault {
  readonly file: string;
  readonly line: number;
  readonly column: number;
  /** For a rule that was given as an object: the path of the field, or an empty string for the whole rule. */
  readonly path?: string;
  /** Description of what is expected at this position. */
  readonly expected: string;
  /** Description of what was found instead. */
  readonly found: string;
  /** A valid example of the field that has the error. */
  readonly example?: string;
}

/**
 * Formats an error as one line, such as `cool.yaml:4:8: expected a condition, found a number`. Editors turn the
 * position into a link.
 */
export function formatRuleFileError(error: RuleFault): string {
  const { file, line, column, path } = error;
  const place = path === undefined ? `${file}:${line}:${column}` : [file, path].filter(Boolean).join(': ');
  return `${place}: expected ${error.expected}, found ${error.found}`;
}

/** Combines the errors into one `invalid-options` error, which has them as its `details`. */
export function combineRuleFileErrors(errors: readonly RuleFault[]): ClusterError {
  const lines = errors
    .map((error, index) => {
      const { example } = error;
      // Consecutive errors with the same example show it only once.
      const isShown = example !== undefined && example !== errors[index + 1]?.example;
      return isShown ? `${formatRuleFileError(error)}\n  example: ${example}` : formatRuleFileError(error);
    })
    .join('\n');
  return new ClusterError('invalid-options', `rules were refused:\n${lines}`, { details: errors });
}
