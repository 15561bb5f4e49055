import { Scalar, visit } from 'yaml';
import { parseYaml } from './yaml.js';

/**
 * Warnings for texts that look like a name or a topic, but are not equal to it. They may be meant, so the file is neither refused nor changed.
 * A warning never quotes the text, which may be a secret.
 */
export function findDoubts({ file, text }: { readonly file: string; readonly text: string }): readonly string[] {
  const lines: string[] = [];
  for (const document of parseYaml(text)) {
    visit(document.tree, {
      Scalar: (_key, { value, type, range }) => {
        const doubt = typeof value === 'string' ? findDoubt(value, type) : undefined;
        if (doubt === undefined) return undefined;
        const { line, column } = document.placeAt(range?.[0] ?? 0);
        return lines.push(`${file}:${line}:${column}: ${doubt}`) < doubtsMax ? undefined : visit.BREAK;
      },
    });
  }
  return lines.slice(0, doubtsMax);
}

const doubtsMax = 10;

function findDoubt(text: string, type: Scalar.Type | undefined): string | undefined {
  if (text !== text.normalize() && /\p{M}|[\u1100-\u11ff]/u.test(text)) {
    return 'an accent here is a separate character, so the text differs from what most devices send; type it again';
  }
  // Sentences and expressions have spaces inside, and spaces around them do no harm.
  const isQuoted = type === Scalar.QUOTE_DOUBLE || type === Scalar.QUOTE_SINGLE;
  const isPadded = isQuoted && text !== text.trim() && /^\S+$/.test(text.trim());
  return isPadded ? 'this text begins or ends with a space; remove it, unless it is meant' : undefined;
}
