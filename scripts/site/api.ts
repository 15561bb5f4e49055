/** Reads the API from the declarations of the package. Unlike the source, they have the comment and the default of each option. */
import { relative, resolve } from 'node:path';
import ts from 'typescript';
import { entryPoints } from '../api-surface.ts';
import { type Example, findExamples, writeTestedBlocks } from './api-examples.ts';

/** An export, or a method of one. */
export interface Declared {
  readonly name: string;
  /** It is empty for a type that is inferred from options. */
  readonly signature: string;
  /** Markdown. */
  readonly doc: string;
  readonly example: Example | undefined;
}

/** A property. That of a nested object is called `outer.inner`. */
export interface Property {
  readonly name: string;
  readonly type: string;
  readonly doc: string;
}

/** A public name. */
export interface Export extends Declared {
  /** Its path below `src`. */
  readonly file: string;
  /** The entry points that have it. */
  readonly entries: readonly string[];
  readonly isValue: boolean;
  readonly isDeprecated: boolean;
  readonly properties: readonly Property[];
  readonly methods: readonly Declared[];
}

/** Options that are nested deeper have a page in the reference. */
const depthMax = 2;
const printer = ts.createPrinter({ removeComments: true });

/**
 * @param folder - What `writeDeclarations` has written.
 * @param manual - The pages from which examples are taken, in the order of reading.
 */
export function readApi(folder: string, manual: readonly string[]): Export[] {
  const entries = Object.entries(entryPoints).map(
    ([name, path]) => [name, resolve(folder, path.replace(/^src\/(.*)\.ts$/, '$1.d.cts'))] as const,
  );
  const blocks = writeTestedBlocks(manual, folder);
  const options = {
    strict: true,
    module: ts.ModuleKind.Preserve,
    target: ts.ScriptTarget.ES2025,
    types: ['node'],
    paths: Object.fromEntries(entries.map(([name, file]) => [name, [file]])),
  };
  const program = ts.createProgram([...entries.map(([, file]) => file), ...blocks.keys()], options);
  const checker = program.getTypeChecker();
  const reader = new ApiReader(checker, findExamples(program, blocks));
  const found = new Map<string, Export>();
  for (const [entry, path] of entries) {
    const source = program.getSourceFile(path);
    const module = source && checker.getSymbolAtLocation(source);
    if (module === undefined) throw new Error(`${path} is no module`);
    for (const exported of checker.getExportsOfModule(module)) {
      const symbol = exported.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
      const file = relative(folder, symbol.declarations?.[0]?.getSourceFile().fileName ?? path).replaceAll('\\', '/');
      const key = `${file} ${exported.name}`;
      const known = found.get(key) ?? { ...reader.read(exported.name, symbol), file, entries: [] };
      found.set(key, { ...known, entries: [...known.entries, entry] });
    }
  }
  return [...found.values()];
}

class ApiReader {
  readonly #checker: ts.TypeChecker;
  readonly #examples: ReadonlyMap<ts.Declaration, Example>;

  constructor(checker: ts.TypeChecker, examples: ReadonlyMap<ts.Declaration, Example>) {
    this.#checker = checker;
    this.#examples = examples;
  }

  read(name: string, symbol: ts.Symbol): Omit<Export, 'file' | 'entries'> {
    const declared = this.#describe(name, symbol);
    const isDeprecated = symbol.getJsDocTags(this.#checker).some((tag) => tag.name === 'deprecated');
    const hasMembers = (symbol.flags & ts.SymbolFlags.Type) !== 0 && !isDeprecated;
    const members = hasMembers ? this.#membersOf(this.#checker.getDeclaredTypeOfSymbol(symbol)) : [];
    const isInferred = members.length > 0 && declared.signature.includes('typeof ');
    return {
      ...declared,
      signature: isInferred ? '' : declared.signature,
      isDeprecated,
      isValue: (symbol.flags & ts.SymbolFlags.Value) !== 0,
      properties: members.filter((one) => !isMethod(one)).flatMap((one) => this.#toProperties(one, [])),
      methods: members.filter(isMethod).map((one) => this.#describe(`${name}.${one.name}`, one)),
    };
  }

  #describe(name: string, symbol: ts.Symbol): Declared {
    const declarations = symbol.declarations ?? [];
    return {
      name,
      signature: declarations.map(printHead).join('\n'),
      doc: this.#docOf(symbol),
      example: declarations.map((one) => this.#examples.get(one)).find((one) => one !== undefined),
    };
  }

  /** Without what it inherits from Error, Observable or Array. A union shows its members in its signature. */
  #membersOf(type: ts.Type): ts.Symbol[] {
    if (!(type.flags & (ts.TypeFlags.Object | ts.TypeFlags.Intersection))) return [];
    return this.#checker.getPropertiesOfType(type).filter(({ name, declarations = [] }) => {
      const isForeign = declarations.some((one) => one.getSourceFile().fileName.includes('/node_modules/'));
      return !isForeign && /^[a-z$]/i.test(name);
    });
  }

  #toProperties(symbol: ts.Symbol, outer: readonly string[]): Property[] {
    const isOptional = (symbol.flags & ts.SymbolFlags.Optional) !== 0;
    const whole = this.#checker.getTypeOfSymbol(symbol);
    const type = isOptional ? this.#checker.getNonNullableType(whole) : whole;
    const text = shortenType(this.#checker.typeToString(type, undefined, ts.TypeFormatFlags.NoTruncation));
    const path = [...outer, symbol.name];
    const [only, second] = path.length < depthMax && text.includes('object') ? this.#findUnnamed(type) : [];
    const inner = only === undefined || second !== undefined ? [] : this.#membersOf(only);
    return [
      { name: path.join('.') + (isOptional ? '?' : ''), type: text, doc: this.#docOf(symbol) },
      ...inner.flatMap((one) => this.#toProperties(one, path)),
    ];
  }

  /** The objects in a type that have no section of their own, also as the items of a list. */
  #findUnnamed(type: ts.Type, outer: readonly ts.Type[] = []): ts.Type[] {
    // A type may contain lists of itself.
    if (outer.includes(type)) return [];
    const item = this.#checker.isArrayType(type) ? type.getNumberIndexType() : undefined;
    const parts = type.isUnion() ? type.types : item && [item];
    if (parts !== undefined) return parts.flatMap((part) => this.#findUnnamed(part, [...outer, type]));
    const isNamed = (type.getSymbol()?.declarations ?? []).some(ts.isInterfaceDeclaration);
    return isNamed || this.#membersOf(type).length === 0 ? [] : [type];
  }

  #docOf(symbol: ts.Symbol): string {
    const tags = symbol
      .getJsDocTags(this.#checker)
      .map(({ name, text }) => tagToText(name, ts.displayPartsToString(text)));
    const paragraphs = [ts.displayPartsToString(symbol.getDocumentationComment(this.#checker)), ...tags];
    return paragraphs.filter((text) => text !== '').join('\n\n');
  }
}

function isMethod(symbol: ts.Symbol): boolean {
  return (symbol.flags & ts.SymbolFlags.Method) !== 0;
}

/** The compiler writes out every nested object, and every unit of a size. */
function shortenType(text: string): string {
  const shorter = text
    .replaceAll(/`\$\{number\}B`(?: \| `\$\{number\}\w+`)+/g, 'size such as "4MiB"')
    .replaceAll(/\breadonly |<ArrayBufferLike>/g, '')
    .replaceAll(/(?<!\$)\{(?:[^{}]|\$\{\w+\})*\}|\bobject [|&] object\b/g, 'object');
  return shorter === text ? text : shortenType(shorter);
}

function tagToText(name: string, text: string): string {
  if (name === 'param' || name === 'typeParam') return text.replace(/^(\S+)(?: -)?/, '`$1`:');
  if (name === 'defaultValue') return `Default: ${text}`;
  // No test runs it.
  if (name === 'example') return '';
  return `**${name.charAt(0).toUpperCase()}${name.slice(1)}:** ${text}`;
}

/** A declaration without the members that the page lists below it. */
function printHead(node: ts.Declaration): string {
  const print = (part: ts.Node): string => printer.printNode(ts.EmitHint.Unspecified, part, node.getSourceFile());
  if (ts.isVariableDeclaration(node)) return `const ${print(node)}`;
  const text =
    ts.isInterfaceDeclaration(node) || ts.isClassDeclaration(node) ? print(withoutMembers(node)) : print(node);
  return text.replaceAll(/^(?:export )?(?:declare )?|import\("[^"]+"\)\.| \{\s*\}$/g, '');
}

function withoutMembers(node: ts.InterfaceDeclaration | ts.ClassDeclaration): ts.Node {
  const { modifiers, typeParameters, heritageClauses } = node;
  // Constructors, and signatures of calls and indexes, have no name.
  if (ts.isClassDeclaration(node)) {
    const kept = node.members.filter(({ name }) => name === undefined);
    return ts.factory.updateClassDeclaration(node, modifiers, node.name, typeParameters, heritageClauses, kept);
  }
  const kept = node.members.filter(({ name }) => name === undefined);
  return ts.factory.updateInterfaceDeclaration(node, modifiers, node.name, typeParameters, heritageClauses, kept);
}
