import { ClusterError } from '../../base/errors.ts';

/** Parses `NAME=VALUE` strings. Throws `invalid-options` for any other string; `what` names the pair in that error. */
export function readPairs(pairs: readonly string[], what: string): Readonly<Record<string, string>> {
  return Object.fromEntries(
    pairs.map((text) => {
      const at = text.indexOf('=');
      if (at < 1) throw new ClusterError('invalid-options', `${what} ${JSON.stringify(text)}; expected NAME=VALUE`);
      return [text.slice(0, at), text.slice(at + 1)];
    }),
  );
}

/**
 * Parses pairs whose values are keys or passwords. An error gives the position of a malformed pair, never its content.
 */
export function readSecretPairs(pairs: readonly string[], what: string): Readonly<Record<string, string>> {
  const wrong = pairs.findIndex((text) => text.indexOf('=') < 1);
  if (wrong === -1) return readPairs(pairs, what);
  throw new ClusterError('invalid-options', `${what} number ${wrong + 1} has another form; expected NAME=SECRET`);
}
