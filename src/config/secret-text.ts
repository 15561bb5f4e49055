/** Reads a variable or a file of the process that uses a secret. */
export type ReadSecret = (source: 'env' | 'file', name: string) => Promise<string>;

/** A piece of a secret: its own text, or the name of a variable or a file. */
export type SecretPart = string | { readonly source: 'env' | 'file'; readonly name: string };

/** A secret that is resolved at each use, by `resolveSecret`. */
export type LateSecret = readonly SecretPart[];

/**
 * Divides the text of a secret in a file at its placeholders: `postgres://app:${PASSWORD}@db/shop`. `$${` stands for `${`. It throws for
 * `${…}` with anything but a name in it, so that no form of another tool becomes the secret, and for `${NAME` at the end.
 */
export function splitSecret(text: string): LateSecret {
  return text.split(/(\$\$\{|\$\{[^}]*\}?)/).flatMap((piece, index): SecretPart[] => {
    if (index % 2 === 0) return piece === '' ? [] : [piece];
    if (piece === '$${') return ['${'];
    // Without a closing brace it is the rest of the text. A search for one from each `${` would take quadratic time.
    if (!piece.endsWith('}')) {
      if (!unclosed.test(piece)) return [piece.replaceAll('$${', '${')];
      // The name may be the end of a password, so the error does not show it.
      throw new Error('close the placeholder, as in ${NAME}; if ${ is part of the secret, write $${');
    }
    const name = piece.slice(2, -1);
    if (variableName.test(name)) return [{ source: 'env', name }];
    const [, first] = /^\s*([A-Z_][A-Z\d_]*)[\s:?-]/.exec(name) ?? [];
    const todo = `write a variable as \${${first ?? 'NAME'}}, with nothing else in the braces`;
    throw new Error(`${todo}; if \${ is part of the secret, write $\${`);
  });
}

const variableName = /^[A-Za-z_]\w*$/;
const unclosed = /(?<!\$)\$\{[A-Za-z_]\w*$/;

/** Whether `splitSecret` takes a text as it is written. */
export function isPlainSecret(text: string): boolean {
  const start = text.indexOf('${');
  return start < 0 || !(text.includes('}', start) || text.includes('$${') || unclosed.test(text));
}

/** The warning for a secret that was stored with a placeholder in it, before placeholders were resolved; else `undefined`. */
export function findPlaceholderWarning(text: string): string | undefined {
  const [placeholder] = /\$\{[A-Za-z_]\w*\}/.exec(text) ?? [];
  if (placeholder === undefined) return undefined;
  return `the stored text ${placeholder} is used as it is, not as a variable; apply the document again`;
}

/** A document chooses its servers. Without the prefix, its author could send any secret of a node there. */
export function checkVariablePrefix(name: string, prefix: string): void {
  if (name.startsWith(prefix)) return;
  throw new Error(`a resource reads only variables that begin with ${prefix}, not ${name}; rename it, or use !file`);
}

/** The text of a secret at this moment. */
export async function resolveSecret(secret: LateSecret, read: ReadSecret): Promise<string> {
  const pieces = secret.map(async (part) => (typeof part === 'string' ? part : read(part.source, part.name)));
  return (await Promise.all(pieces)).join('');
}
