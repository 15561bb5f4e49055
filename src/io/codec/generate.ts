/**
 * Runs generated code. No other file does so. Names from user data MUST appear in `text` as JSON strings, never as
 * code. `values` are the variables that the code may use. Throws if a Node flag or a policy forbids code generation
 * from strings.
 */
// oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- only the author of the text knows what it returns
export function generate<Result>(text: string, values: Readonly<Record<string, unknown>> = {}): Result {
  // oxlint-disable-next-line typescript/no-implied-eval -- compiling is what this function is for
  const result: Result = new Function(...Object.keys(values), `'use strict';\n${text}`)(...Object.values(values));
  return result;
}

/** Whether this process allows code generation from strings. */
export function canGenerate(): boolean {
  try {
    return generate<boolean>('return true;');
  } catch {
    // Code generation is forbidden.
    return false;
  }
}
