import { ClusterError } from '../../base/errors.js';

/** Reads `NAME=VALUE` texts. Throws `invalid-options` for another text; `what` says what a pair is. */
export function readPairs(texts: readonly string[], what: string): Readonly<Record<string, string>> {
  return Object.fromEntries(
    texts.map((text) => {
      const at = text.indexOf('=');
      if (at < 1) throw new ClusterError('invalid-options', `${what} ${JSON.stringify(text)}; expected NAME=VALUE`);
      return [text.slice(0, at), text.slice(at + 1)];
    }),
  );
}

/** Reads pairs whose values are keys or passwords. An error names the position of a wrong pair and never shows it. */
export function readSecretPairs(texts: readonly string[], what: string): Readonly<Record<string, string>> {
  const wrong = texts.findIndex((text) => text.indexOf('=') < 1);
  if (wrong === -1) return readPairs(texts, what);
  throw new ClusterError('invalid-options', `${what} number ${wrong + 1} has another form; expected NAME=SECRET`);
}
