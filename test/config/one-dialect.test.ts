/** A new field must speak the dialect of docs/reference/dialect.md. These tests read the declarations of all files and resources. */
import assert from 'node:assert/strict';
import { loadDocumentKinds, plainFiles } from '../../src/cli/file-schemas.ts';
import { type Field, formOf } from '../../src/config/field.ts';
import { count, fields, list, text } from '../../src/config/kinds.ts';

type Form = ReturnType<typeof formOf>;

/** Says whether a field of this name may have this form. */
type Rule = (name: string, form: Form) => boolean;

/** The paths of the fields that break a rule. Fields that are only read for old files do not count. */
function findWrong(rule: Rule, field: Field, path: readonly string[], open: readonly Form[] = []): readonly string[] {
  const form = formOf(field);
  if (field.traits.isOld === true || open.includes(form)) return [];
  const below = (one: Field, ...name: string[]): readonly string[] =>
    findWrong(rule, one, [...path, ...name], [...open, form]);
  const own = rule(path.at(-1) ?? '', form) ? [] : [path.join('.')];
  if (form.kind !== 'group') return [...own, ...listParts(form).flatMap((one) => below(one))];
  return [...own, ...Object.entries(form.shape).flatMap(([name, one]) => below(one, name))];
}

function listParts(form: Form): readonly Field[] {
  if (form.kind === 'lazy') return [form.get()];
  if (form.kind === 'list' || form.kind === 'map') return [form.item];
  if (form.kind === 'union') return Object.values(form.groups);
  return form.kind === 'either' ? form.choices : [];
}

function hasParts(group: string, parts: readonly string[]): Rule {
  return (name, form) => name !== group || form.kind !== 'group' || parts.every((part) => part in form.shape);
}

const rules: readonly (readonly [title: string, rule: Rule, wrong: Field])[] = [
  [
    'take a unit if they are a time or a size',
    (name, { kind }) => !/(?:Ms|Bytes|Seconds)(?:Max|Min)?$/.test(name) || (kind !== 'count' && kind !== 'number'),
    fields({ queueBytesMax: count() }),
  ],
  [
    'are secrets if they are a password or a token',
    (name, { kind }) => !/(?:password|passphrase|secret|token)s?$/i.test(name) || kind !== 'text',
    fields({ apiTokens: list(text()) }),
  ],
  [
    'have one shape of tls',
    hasParts('tls', ['cert', 'key', 'ca', 'crl', 'passphrase']),
    fields({ tls: fields({ certFile: text() }) }),
  ],
  [
    'have one shape of retry',
    hasParts('retry', ['attempts', 'backoffMs', 'backoffMaxMs']),
    fields({ retry: fields({ times: count() }) }),
  ],
];

describe('the fields of all files and resources @slow', () => {
  for (const [title, rule, wrong] of rules) {
    it(title, async () => {
      assert.equal(findWrong(rule, wrong, []).length, 1);
      const resources = Array.from(await loadDocumentKinds(), ([kind, one]) => [kind, one.fields] as const);
      const files = [...Object.entries(plainFiles), ...resources];
      assert.deepEqual(
        files.flatMap(([name, field]) => findWrong(rule, field, [name])),
        [],
      );
    });
  }
});
