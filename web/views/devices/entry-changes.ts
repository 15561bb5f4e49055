/** A label or a setting as a person types it. */
export type Pair = readonly [name: string, text: string];

/** A text keeps its quotes only if it would otherwise be read as another value. */
export function settingToText(value: unknown): string {
  return typeof value === 'string' && readSetting(value) === value ? value : JSON.stringify(value);
}

/** The settings of a device as texts. */
export function settingsToPairs(settings: Readonly<Record<string, unknown>> = {}): readonly Pair[] {
  return Object.entries(settings).map(([name, value]) => [name, settingToText(value)]);
}

/** JSON, or else a text. A long row of digits stays a text, because a number would lose some. */
export function readSetting(text: string): unknown {
  if (/^-?\d{16,}$/.test(text)) return text;
  try {
    return JSON.parse(text);
  } catch {
    return text;
  }
}

/** The names whose texts differ, as `put` takes them: an empty text removes one. So what others have changed meanwhile stays. Throws for a name that is missing or repeated. */
export function findChanges(what: string, before: readonly Pair[], typed: readonly Pair[]): readonly Pair[] {
  const [old, now] = [new Map(before), new Map<string, string>()];
  for (const [given, text] of typed) {
    const name = old.has(given) ? given : given.trim();
    if (name === '' && text === '') continue;
    if (name === '' && !old.has(name)) throw new Error(`A ${what} has no name.`);
    if (now.has(name)) throw new Error(`The ${what} ${name} is there twice.`);
    if (text === '') throw new Error(`The ${what} ${name} has no value. Give it one, or remove it.`);
    now.set(name, text);
  }
  return [...new Set([...old.keys(), ...now.keys()])]
    .filter((name) => old.get(name) !== now.get(name))
    .map((name) => [name, now.get(name) ?? '']);
}

/** 120 random bits, in characters that every shell and every device takes. */
export function drawSecret(): string {
  const alphabet = 'abcdefghijkmnpqrstuvwxyz23456789';
  return Array.from(crypto.getRandomValues(new Uint8Array(24)), (byte) => alphabet[byte % alphabet.length]).join('');
}
