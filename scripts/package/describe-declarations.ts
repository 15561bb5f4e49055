/**
 * Gives the options in declaration files their doc comments back. The compiler writes out an inferred type in full, and drops each comment
 * that comes from another file or through a mapped type. An editor would then show no text for most nested options.
 * Each comment also gets the default that the option declares, as the manual shows it.
 */
import ts from 'typescript';
import { type Field, formOf, type Shape, findShortName } from '../../src/config/field.ts';
import { loadDescribed } from '../described-fields.ts';
import { describeField } from '../option-tables.ts';

/** Takes and returns the text of each file by its path below `src`, without extension. */
export async function describeDeclarations(texts: ReadonlyMap<string, string>): Promise<Map<string, string>> {
  const files = [...texts]
    .filter(([, text]) => /\bconst [^]*\b(?:Field|Group)</.test(text))
    .map(([path, text]) => {
      const source = ts.createSourceFile(`${path}.d.ts`, text, ts.ScriptTarget.Latest, true);
      const constants = source.statements
        .filter(ts.isVariableStatement)
        .flatMap((one) => one.declarationList.declarations);
      return { path, source, constants, file: `src/${path}.ts` };
    });
  const names = new Map(files.map(({ file, constants }) => [file, constants.map(({ name }) => name.getText())]));
  const modules = await loadDescribed([...names.keys()], names);
  const described = files.map(({ path, source, constants }, at) => {
    const edits = constants.flatMap(({ name, type }) => {
      const field = toField(modules[at]?.[`$${name.getText()}`]);
      return type === undefined || field === undefined ? [] : describe(type, field);
    });
    const text = edits.reduceRight(
      (rest, { start, end, text: added }) => rest.slice(0, start) + added + rest.slice(end),
      source.text,
    );
    return [path, text] as const;
  });
  return new Map([...texts, ...described]);
}

interface Edit {
  readonly start: number;
  readonly end: number;
  readonly text: string;
}

/** A constant is a field, or fields by name, or something else. */
function toField(value: unknown): Field | undefined {
  if (typeof value !== 'object' || value === null) return undefined;
  if ('form' in value && 'traits' in value) return value as Field;
  const isShape = Object.values(value).every(
    (one: unknown) => typeof one === 'object' && one !== null && 'form' in one,
  );
  return isShape ? { form: { kind: 'group', shape: value as Shape }, traits: {} } : undefined;
}

/** The edits for the type of a field, in the order of the text. */
function describe(node: ts.Node, field: Field): Edit[] {
  if (ts.isTypeLiteralNode(node)) return describeMembers(node.members.filter(ts.isPropertySignature), field);
  const [, tag, word] =
    (ts.isTypeReferenceNode(node) && /^Readonly<Record<"(\w+)", ("[^"]+")>>$/.exec(node.getText())) || [];
  if (tag !== undefined) {
    const text = `{\n/** Says which kind this is. The other fields depend on it. */\nreadonly ${tag}: ${word};\n}`;
    return [{ start: node.getStart(), end: node.end, text }];
  }
  const edits: Edit[] = [];
  node.forEachChild((child) => void edits.push(...describe(child, field)));
  return edits;
}

function describeMembers(members: readonly ts.PropertySignature[], field: Field): Edit[] {
  // A field may take one of several groups. This type belongs to the one that has most of its names.
  const countKnown = (group: ReadonlyMap<string, Field>): number =>
    members.filter((one) => group.has(nameOf(one))).length;
  const [group] = listShapes(field)
    .map(byBothNames)
    .toSorted((a, b) => countKnown(b) - countKnown(a) || a.size - b.size);
  return members.flatMap((member) => {
    const inner = group?.get(nameOf(member));
    if (inner === undefined || member.type === undefined) return [];
    return [...writeComment(member, inner), ...describe(member.type, inner)];
  });
}

/** Adds what the comment of an option lacks: all of it, or its default. */
function writeComment(member: ts.PropertySignature, field: Field): Edit[] {
  const start = member.getStart();
  const before = member.getSourceFile().text.slice(member.pos, start);
  const hasComment = before.includes('/**');
  const doc = hasComment ? before : (field.traits.doc ?? field.traits.about ?? '');
  const { fallback } = describeField(field);
  const needsTag = fallback !== '' && field.traits.required !== true && !doc.includes('@defaultValue');
  // A pattern of topics may have the characters that end a comment.
  const tag = needsTag ? `@defaultValue ${fallback.replaceAll('*/', '*\\/')} ` : '';
  if (!hasComment) return doc + tag === '' ? [] : [{ start, end: start, text: `/** ${doc} ${tag}*/${before}` }];
  const end = member.pos + before.lastIndexOf('*/');
  return [{ start: end, end, text: tag }];
}

function nameOf({ name }: ts.PropertySignature): string {
  return name.getText().replaceAll(/['"]/g, '');
}

function byBothNames(shape: Shape): Map<string, Field> {
  return new Map(
    Object.entries(shape).flatMap(([name, field]) => [
      [name, field],
      [findShortName(shape, name, field) ?? name, field],
    ]),
  );
}

/** The groups that a field takes, also as the items of a list or a map. */
function listShapes(field: Field): readonly Shape[] {
  const form = formOf(field);
  if (form.kind === 'list' || form.kind === 'map') return listShapes(form.item);
  if (form.kind === 'either') return form.choices.flatMap(listShapes);
  if (form.kind === 'union') return Object.values(form.groups).flatMap(listShapes);
  return form.kind === 'group' ? [form.shape] : [];
}
