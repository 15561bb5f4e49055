/**
 * The syntax of secrets in config files and resources (documents in the registry, such as bridges). A secret may
 * contain placeholders such as `${PASSWORD}`, which stand for environment variables of the node, so that the document
 * need not contain the secret itself.
 */

/** Reads a variable or a file of the process that uses a secret. */
export type ReadSecret = (source: 'env' | 'file', name: string) => Promise<string>;

/** One part of a secret: a literal string, or the name of a variable or a file. */
export type SecretPart = string | { readonly source: 'env' | 'file'; readonly name: string };

/** A secret that is resolved at each use, by `resolveSecret`. */
export type LateSecret = readonly SecretPart[];

/**
 * Splits a secret from a file at its placeholders, as in `postgres://app:${PASSWORD}@db/shop`. `$${` is the escape for
 * `${`. Throws if `${…}` contains anything but a name, so that the syntax of another tool does not silently become the
 * secret, and for an unclosed `${NAME` at the end.
 */
export function splitSecret(text: string): LateSecret {
  return text.split(/(\$\$\{|\$\{[^}]*\}?)/).flatMap((token, index): SecretPart[] => {
    // `split` with a capture group puts the literal text at even indexes, and the matches at odd ones.
    if (index % 2 === 0) return token === '' ? [] : [token];
    if (token === '$${') return ['${'];
    // A `${` without a closing brace matches the rest of the string. If the pattern required the brace, it would search
    // to the end from each `${`, which takes quadratic time.
    if (!token.endsWith('}')) {
      if (!unclosed.test(token)) return [token.replaceAll('$${', '${')];
      // The name may be the end of a password, so the error does not show it.
      throw new Error('close the placeholder, as in ${NAME}; if ${ is part of the secret, write $${');
    }
    const name = token.slice(2, -1);
    if (variableName.test(name)) return [{ source: 'env', name }];
    const [, suggestedName] = /^\s*([A-Z_][A-Z\d_]*)[\s:?-]/.exec(name) ?? [];
    const advice = `write a variable as \${${suggestedName ?? 'NAME'}}, with nothing else in the braces`;
    throw new Error(`${advice}; if \${ is part of the secret, write $\${`);
  });
}

const variableName = /^[A-Za-z_]\w*$/;
const unclosed = /(?<!\$)\$\{[A-Za-z_]\w*$/;

/** Whether `splitSecret` treats a string as a literal, without placeholders or escapes. */
export function isPlainSecret(text: string): boolean {
  const start = text.indexOf('${');
  return start < 0 || !(text.includes('}', start) || text.includes('$${') || unclosed.test(text));
}

/**
 * Returns a warning if a secret contains a placeholder, for secrets that were stored before placeholders were
 * supported.
 */
export function findPlaceholderWarning(text: string): string | undefined {
  const [placeholder] = /\$\{[A-Za-z_]\w*\}/.exec(text) ?? [];
  if (placeholder === undefined) return undefined;
  return `the stored text ${placeholder} is used as it is, not as a variable; apply the document again`;
}

/**
 * Throws unless a variable has the required prefix. The author of a resource chooses the servers that it connects to,
 * and could otherwise send any environment variable of a node to one of them.
 */
export function checkVariablePrefix(name: string, prefix: string): void {
  if (name.startsWith(prefix)) return;
  throw new Error(`a resource reads only variables that begin with ${prefix}, not ${name}; rename it, or use !file`);
}

/** Returns the current value of a secret. */
export async function resolveSecret(secret: LateSecret, read: ReadSecret): Promise<string> {
  const values = secret.map(async (part) => (typeof part === 'string' ? part : read(part.source, part.name)));
  return (await Promise.all(values)).join('');
}
