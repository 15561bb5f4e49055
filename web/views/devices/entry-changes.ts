/**
 * Helpers for the console dialogs that edit a device's entry, which is its stored record of labels, settings and
 * secrets. They convert between stored values and the strings in the inputs, and find what the user has changed.
 */

/** A label or a setting as the user types it. */
export type Pair = readonly [name: string, text: string];

/** Formats a setting for an input. A string is quoted only if it would otherwise be parsed as another value. */
export function settingToText(value: unknown): string {
  return typeof value === 'string' && readSetting(value) === value ? value : JSON.stringify(value);
}

/** Converts the settings of a device to editable pairs of strings. */
export function settingsToPairs(settings: Readonly<Record<string, unknown>> = {}): readonly Pair[] {
  return Object.entries(settings).map(([name, value]) => [name, settingToText(value)]);
}

/**
 * Parses an input as JSON, and falls back to the string. An integer of 16 or more digits stays a string, because a
 * number could lose precision.
 */
export function readSetting(text: string): unknown {
  if (/^-?\d{16,}$/.test(text)) return text;
  try {
    return JSON.parse(text);
  } catch {
    return text;
  }
}

/**
 * Returns the pairs that changed, in the format of `devices/put`, where an empty value removes a name. Sending only the
 * changes preserves concurrent edits by others. Throws if a name is missing or repeated, or if a value is empty. `noun`
 * is the noun for those errors, `label` or `setting`.
 */
export function findChanges(noun: string, before: readonly Pair[], typed: readonly Pair[]): readonly Pair[] {
  const [old, current] = [new Map(before), new Map<string, string>()];
  for (const [typedName, text] of typed) {
    // Names are trimmed, except for an existing one, which may have been stored with spaces.
    const name = old.has(typedName) ? typedName : typedName.trim();
    if (name === '' && text === '') continue;
    if (name === '' && !old.has(name)) throw new Error(`A ${noun} has no name.`);
    if (current.has(name)) throw new Error(`The ${noun} ${name} is there twice.`);
    if (text === '') throw new Error(`The ${noun} ${name} has no value. Give it one, or remove it.`);
    current.set(name, text);
  }
  return [...new Set([...old.keys(), ...current.keys()])]
    .filter((name) => old.get(name) !== current.get(name))
    .map((name) => [name, current.get(name) ?? '']);
}

/** Generates a secret of 120 random bits, in characters that are safe for any shell and device. */
export function generateSecret(): string {
  const alphabet = 'abcdefghijkmnpqrstuvwxyz23456789';
  return Array.from(crypto.getRandomValues(new Uint8Array(24)), (byte) => alphabet[byte % alphabet.length]).join('');
}
