/**
 * Asks the compiler what the entries export. A subject is a way into a type: `.name` is a member, `(0)` a parameter, `()` a result, `new` a
 * constructor, `[]` the value of any key, and `<0>` the content of an array, a promise or another type of a library. Only these ways are
 * compared, so it does not matter where a type is declared or how it is derived.
 */
import { join } from 'node:path';
import ts from 'typescript';
import type { Facts } from './record-file.ts';

/** The source file of each entry of the package. */
export const entries: Readonly<Record<string, string>> = {
  scalebus: 'src/index.ts',
  'scalebus/core': 'src/node/core.ts',
  'scalebus/testing': 'src/testing/index.ts',
  'scalebus/browser': 'src/clients/browser/index.ts',
  'scalebus/client': 'src/clients/http/index.ts',
  'scalebus/nestjs': 'src/clients/nestjs/index.ts',
  'scalebus/nestjs/microservices': 'src/clients/nestjs/microservices.ts',
};

/** The end of a way: the types that a value there can have, and what is true of the place itself. */
interface Place {
  readonly types: readonly ts.Type[];
  readonly words: readonly string[];
}

const stepsMax = 5;
const primitives = ts.TypeFlags.String | ts.TypeFlags.Number | ts.TypeFlags.BigInt | ts.TypeFlags.BooleanLiteral;
const told = primitives | ts.TypeFlags.StringLiteral | ts.TypeFlags.NumberLiteral | ts.TypeFlags.Null;

/** Reads files with the options of a strict program. */
export function createProgram(files: readonly string[], paths: ts.MapLike<string[]> = {}): ts.Program {
  return ts.createProgram(files, {
    strict: true,
    exactOptionalPropertyTypes: true,
    module: ts.ModuleKind.NodeNext,
    target: ts.ScriptTarget.ES2025,
    lib: ['lib.es2025.d.ts'],
    types: ['node'],
    paths,
  });
}

/** The public types of one checkout. */
export class PublicTypes {
  readonly checker: ts.TypeChecker;
  /** By `entry value name` and `entry type name`. */
  readonly #exports = new Map<string, Place>();
  readonly #names = new Map<ts.Type, string>();

  constructor(folder: string) {
    const program = createProgram(Object.values(entries).map((path) => join(folder, path)));
    this.checker = program.getTypeChecker();
    for (const [entry, path] of Object.entries(entries)) {
      const file = program.getSourceFile(join(folder, path));
      const module = file && this.checker.getSymbolAtLocation(file);
      for (const symbol of module ? this.checker.getExportsOfModule(module) : []) this.#addExport(entry, symbol);
    }
  }

  /** The types of an export such as `scalebus type NodeParts`: several for a union, and none if it is missing. */
  typesOf(root: string): readonly ts.Type[] {
    return this.#exports.get(root)?.types ?? [];
  }

  /** Follows every way. It stops at a type that has a public name, because that type has its own lines. */
  list(): Facts {
    const facts: Facts = new Map();
    const walk = (way: string, place: Place, above: readonly ts.Type[], depth: number): void => {
      facts.set(way, this.#describe(place, depth === 0));
      const types = place.types.filter(
        (type) => !above.includes(type) && (depth === 0 || (this.#findName(type) === undefined && !isOwnClass(type))),
      );
      // The parts of a node are mostly inner types, which no entry exports.
      if (depth === stepsMax || /^scalebus type NodeParts \.\w+$/.test(way)) return;
      for (const [step, next] of this.#steps(types)) walk(`${way} ${step}`, next, [...above, ...types], depth + 1);
    };
    for (const [root, place] of this.#exports) walk(root, place, [], 0);
    return facts;
  }

  /** Follows the recorded ways. A way that ends too early is left out. */
  follow(recorded: Facts): Facts {
    const facts: Facts = new Map();
    const places = new Map(this.#exports);
    const parents = new Set([...recorded.keys()].map((way) => way.slice(0, way.lastIndexOf(' '))));
    // The record is sorted, so a way comes before the longer ways that begin with it.
    for (const [way, words] of recorded) {
      const place = places.get(way);
      if (place === undefined) continue;
      const now = this.#describe(place, false);
      const isKept = (word: string): boolean => this.#fits(place, word) || this.#isStillTaken(way, place, word);
      facts.set(way, [...now, ...words.filter((word) => !now.includes(word) && isKept(word))]);
      if (parents.has(way)) for (const [step, next] of this.#steps(place.types)) places.set(`${way} ${step}`, next);
    }
    return facts;
  }

  #addExport(entry: string, exported: ts.Symbol): void {
    const isAlias = (exported.flags & ts.SymbolFlags.Alias) !== 0;
    const symbol = isAlias ? this.checker.getAliasedSymbol(exported) : exported;
    const isTypeOnly = exported.declarations?.some((node) => ts.isTypeOnlyExportDeclaration(node)) === true;
    if ((symbol.flags & ts.SymbolFlags.Value) !== 0 && !isTypeOnly) {
      const types = this.#split(this.checker.getTypeOfSymbol(symbol));
      this.#exports.set(`${entry} value ${exported.name}`, { types, words: [] });
    }
    if ((symbol.flags & ts.SymbolFlags.Type) === 0) return;
    const [root, type] = [`${entry} type ${exported.name}`, this.checker.getDeclaredTypeOfSymbol(symbol)];
    // Programs can add members to an interface, but not to another type.
    const words = (symbol.flags & ts.SymbolFlags.Interface) === 0 ? [] : ['interface'];
    this.#exports.set(root, { types: this.#split(type), words });
    if (isObject(type) && !this.#names.has(type)) this.#names.set(type, root);
  }

  #findName(type: ts.Type): string | undefined {
    const generic = type.aliasSymbol && this.checker.getDeclaredTypeOfSymbol(type.aliasSymbol);
    const target = isReference(type) ? type.target : generic;
    return this.#names.get(type) ?? (target && this.#names.get(target));
  }

  #describe({ types, words }: Place, isRoot: boolean): readonly string[] {
    const kinds = types.flatMap((type) => {
      if ((type.flags & told) !== 0) return [this.checker.typeToString(type)];
      const name = isRoot ? undefined : this.#findName(type);
      if (name !== undefined) return [name];
      const signatures = type.getCallSignatures();
      return signatures.length === 0 ? [] : [`needs ${Math.min(...signatures.map((one) => this.#countNeeded(one)))}`];
    });
    return [...words, ...new Set(kinds.toSorted())];
  }

  /** A function may need fewer arguments, and a public type may be replaced by another one with the same members. */
  #fits({ types }: Place, word: string): boolean {
    if (word.startsWith('needs ')) {
      const signatures = types.flatMap((type) => type.getCallSignatures());
      return signatures.some((signature) => this.#countNeeded(signature) <= Number(word.slice('needs '.length)));
    }
    const named = this.#exports.get(word);
    if (named === undefined) return false;
    const steps = this.#steps(types);
    return [...this.#steps(named.types).keys()].every((step) => steps.has(step));
  }

  /** The parameter of an exported function may have a wider type, if the compiler accepts the recorded type for it. */
  #isStillTaken(way: string, { types }: Place, word: string): boolean {
    const named = /^\S+ value \w+ \(\d+\)$/.test(way) ? this.#exports.get(word) : undefined;
    return named?.types.every((one) => types.some((type) => this.checker.isTypeAssignableTo(one, type))) === true;
  }

  #countNeeded({ parameters }: ts.Signature): number {
    return parameters.filter(
      ({ valueDeclaration: node }) =>
        node !== undefined && ts.isParameter(node) && !node.dotDotDotToken && !this.checker.isOptionalParameter(node),
    ).length;
  }

  #split(type: ts.Type): readonly ts.Type[] {
    return type.isUnion() ? type.types : [type];
  }

  #steps(types: readonly ts.Type[]): ReadonlyMap<string, Place> {
    const steps = new Map<string, Place>();
    for (const [step, type, word] of types.filter(isObject).flatMap((one) => this.#stepsOfOne(one))) {
      const before = steps.get(step) ?? { types: [], words: [] };
      const words = word === undefined ? before.words : [...new Set([...before.words, word])];
      steps.set(step, { types: [...before.types, ...this.#split(type)], words });
    }
    return steps;
  }

  #stepsOfOne(type: ts.Type): ReadonlyArray<readonly [step: string, type: ts.Type, word?: string]> {
    const checker = this.checker;
    if (isFromLibrary(type)) {
      const contents = isReference(type) ? checker.getTypeArguments(type) : [];
      return contents
        .slice(0, checker.isTupleType(type) || isMap(type) ? undefined : 1)
        .map((one, at) => [`<${at}>`, one]);
    }
    const ofSignature = (prefix: string, signature: ts.Signature): Array<readonly [string, ts.Type]> => [
      ...signature.parameters.map((one, at) => [`${prefix}(${at})`, checker.getTypeOfSymbol(one)] as const),
      [`${prefix}()`, signature.getReturnType()],
    ];
    return [
      ...type
        .getProperties()
        .filter(isPublic)
        .map((member) => {
          const word = (member.flags & ts.SymbolFlags.Optional) === 0 ? 'required' : 'optional';
          // The name of a member such as Symbol.iterator ends with a number that differs between runs.
          return [`.${member.name.replace(/^__(@\w+)@\d+$/, '$1')}`, checker.getTypeOfSymbol(member), word] as const;
        }),
      ...checker.getIndexInfosOfType(type).map((index) => ['[]', index.type] as const),
      ...type.getCallSignatures().flatMap((signature) => ofSignature('', signature)),
      ...type.getConstructSignatures().flatMap((signature) => ofSignature('new', signature)),
    ];
  }
}

/** Objects, functions, and intersections of them. */
export function isObject(type: ts.Type): boolean {
  return type.isIntersection() ? type.types.every(isObject) : (type.flags & ts.TypeFlags.Object) !== 0;
}

function objectFlagsOf(type: ts.Type): ts.ObjectFlags {
  return (type.flags & ts.TypeFlags.Object) === 0 ? ts.ObjectFlags.None : (type as ts.ObjectType).objectFlags;
}

/** Instances of generic classes and interfaces, also arrays and tuples. */
export function isReference(type: ts.Type): type is ts.TypeReference {
  return (objectFlagsOf(type) & ts.ObjectFlags.Reference) !== 0;
}

function symbolOf(type: ts.Type): ts.Symbol | undefined {
  return type.getSymbol();
}

function isMap(type: ts.Type): boolean {
  return symbolOf(type)?.name.endsWith('Map') === true;
}

function isInLibrary(symbol: ts.Symbol): boolean {
  // The declarations of releases are kept in `node_modules/.cache`.
  return (
    symbol.declarations?.some((node) => /\/node_modules\/(?!\.cache\/)/.test(node.getSourceFile().fileName)) === true
  );
}

/** Arrays, tuples, promises and so on. A mapped type such as `Partial<T>` has our members, although a library declares it. */
export function isFromLibrary(type: ts.Type): boolean {
  const symbol = symbolOf(type);
  if (symbol === undefined) return isReference(type);
  return (symbol.flags & (ts.SymbolFlags.Class | ts.SymbolFlags.Interface)) !== 0 && isInLibrary(symbol);
}

/** A class that no entry exports is an inner part, even where a public type mentions it. */
function isOwnClass(type: ts.Type): boolean {
  const symbol = symbolOf(type);
  return symbol !== undefined && (symbol.flags & ts.SymbolFlags.Class) !== 0 && !isInLibrary(symbol);
}

/** Whether programs see a member, and the package declares it. */
export function isPublic(member: ts.Symbol): boolean {
  const node = member.valueDeclaration;
  const isHidden = node && (ts.getCombinedModifierFlags(node) & ts.ModifierFlags.NonPublicAccessibilityModifier) !== 0;
  return isHidden !== true && !member.name.startsWith('#') && member.name !== 'prototype' && !isInLibrary(member);
}
