/**
 * Runs generated code. No other file does. Names from a program's data MUST be in the text as JSON strings, never as code.
 * `values` are the names that the text may use beside its own. Throws when a flag of Node or a policy forbids code from text.
 */
// oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- only the author of the text knows what it returns
export function generate<Made>(text: string, values: Readonly<Record<string, unknown>> = {}): Made {
  // oxlint-disable-next-line typescript/no-implied-eval -- compiling is what this function is for
  const made: Made = new Function(...Object.keys(values), `'use strict';\n${text}`)(...Object.values(values));
  return made;
}

/** Says whether this process allows code from text. */
export function canGenerate(): boolean {
  try {
    return generate<boolean>('return true;');
  } catch {
    // The refusal is the answer.
    return false;
  }
}
