import { isPair, isScalar, type Pair, Scalar, visit } from 'yaml';
import { parseYaml } from './yaml.ts';

/**
 * Returns warnings for YAML strings that look like a name, a topic, a list or a number, but are not. They may be
 * intentional, so the file is neither rejected nor changed. A warning never quotes the string, which may be a secret.
 */
export function findYamlWarnings({ file, text }: { readonly file: string; readonly text: string }): readonly string[] {
  const lines: string[] = [];
  for (const document of parseYaml(text)) {
    visit(document.tree, {
      Scalar: (key, { value, type, range }, parents) => {
        const pair = parents.at(-1);
        const keyWarning = key === 'key' && isPair(pair) ? findKeyWarning(String(value), pair) : undefined;
        const warning = keyWarning ?? findScalarWarning(String(value), type);
        if (warning === undefined) return undefined;
        const { line, column } = document.positionAt(range?.[0] ?? 0);
        return lines.push(`${file}:${line}:${column}: ${warning}`) < warningsMax ? undefined : visit.BREAK;
      },
    });
  }
  return lines.slice(0, warningsMax);
}

const warningsMax = 10;
/** Warning for a decimal comma in a flow map, where YAML reads `n: 1,5` as `n: 1` and a key `5`. */
const decimalCommaWarning = 'this number is a name without a value; write decimals with a dot, as in 1.5';
/** Matches a word or a topic. It excludes addresses, which have a colon, because address fields accept commas. */
const wordOrTopic = /^(?:[\w-]+|\/[^\s:]*)$/;
/**
 * Matches the fields `ifInvalid`, `ifUnknown` and `ifUnreachable` of a product (a kind of device). They are
 * valid without a value, although the default may be the opposite of what was meant.
 */
const policyFieldName = /^if[_-]?(?:invalid|unknown|unreachable)$/i;
/** Matches an amount whose dot may be a thousands separator: many countries write 1095 days as `1.095d`. */
const groupedAmount = /^[1-9]\d{0,2}\.\d{3} ?(?:ms|[smhd]|(?:sec|second|min|minute|hour|day)s?|[kmgt]i?b)$/i;

function findKeyWarning(name: string, { value }: Pair): string | undefined {
  if (value === null && /^\d+$/.test(name)) return decimalCommaWarning;
  const isEmpty = value === null || (isScalar(value) && (value.value ?? '') === '');
  return isEmpty && policyFieldName.test(name)
    ? 'this field is empty, so its default applies; set a value, or remove it'
    : undefined;
}

function findScalarWarning(text: string, type: Scalar.Type | undefined): string | undefined {
  if (groupedAmount.test(text)) {
    return 'the dot here begins decimals; write thousands without it, or a fraction with a smaller unit';
  }
  // Decomposed Unicode: combining marks, or Hangul written as separate letters (U+1100 to U+11FF).
  if (text !== text.normalize() && /\p{M}|[\u1100-\u11ff]/u.test(text)) {
    return 'an accent here is a separate character, so the text differs from what most devices send; type it again';
  }
  if (type === Scalar.PLAIN && text.includes(',') && text.split(',').every((part) => wordOrTopic.test(part.trim()))) {
    return 'this is one string with commas; write a list as [a, b], or put the string in quotes';
  }
  // Warn only about single words. Sentences and expressions contain spaces, and padding does them no harm.
  const isQuoted = type === Scalar.QUOTE_DOUBLE || type === Scalar.QUOTE_SINGLE;
  const isPadded = isQuoted && text !== text.trim() && /^\S+$/.test(text.trim());
  return isPadded ? 'this string begins or ends with a space; remove it, unless it is meant' : undefined;
}
