/**
 * Sets the declarations of a release against those of today. What programs get must still have all its members, and what programs supply
 * must not need more. The direction turns at each parameter.
 *
 * The compiler's assignability decides about single values. It cannot decide about whole objects: it takes the parameters of methods in both
 * directions, misses an optional member that is gone, never takes one copy of a class with private fields for another, and refuses a new
 * error code. So this file walks through objects and functions itself, which also names the member at fault.
 */
import ts from 'typescript';
import { createProgram, isFromLibrary, isObject, isPublic, isReference } from './read-types.ts';

/** Whether a program gets a value from the package, or supplies it. */
type Direction = 'gets' | 'supplies';

interface Pair {
  readonly way: string;
  readonly old: ts.Type;
  readonly today: ts.Type;
  readonly direction: Direction;
}

/** The files of one entry, in the release and today. */
export interface EntryFiles {
  readonly name: string;
  readonly old: string;
  readonly today: string;
}

/**
 * Names each break once, by the shortest way to it.
 *
 * @param handles - Names of the types that only the package makes. Programs pass them back as they got them, so they may get more members.
 */
export function findBreaks(entries: readonly EntryFiles[], handles: readonly string[]): readonly string[] {
  const program = createProgram(entries.flatMap(({ old, today }) => [old, today]));
  const comparison = new Comparison(program.getTypeChecker(), handles);
  for (const { name, old, today } of entries) {
    const [before, now] = [program.getSourceFile(old), program.getSourceFile(today)];
    if (before === undefined || now === undefined) throw new Error(`${old} or ${today} is missing`);
    comparison.addEntry(name, before, now);
  }
  return comparison.run();
}

const literals = ts.TypeFlags.StringLiteral | ts.TypeFlags.NumberLiteral;
/** A generic type can make new instances of itself without an end. */
const stepsMax = 16;

class Comparison {
  readonly #checker: ts.TypeChecker;
  readonly #handles: readonly string[];
  readonly #pairs: Pair[] = [];
  readonly #seen = { gets: new Map<ts.Type, Set<ts.Type>>(), supplies: new Map<ts.Type, Set<ts.Type>>() };
  readonly #breaks: string[] = [];

  constructor(checker: ts.TypeChecker, handles: readonly string[]) {
    this.#checker = checker;
    this.#handles = handles;
  }

  addEntry(entry: string, old: ts.SourceFile, today: ts.SourceFile): void {
    const exported = this.#listExports(today);
    for (const [name, symbol] of this.#listExports(old)) {
      const [way, now] = [`${entry}:${name}`, exported.get(name)];
      const meanings = [ts.SymbolFlags.Value, ts.SymbolFlags.Type].filter((meaning) => (symbol.flags & meaning) !== 0);
      if (now === undefined || meanings.some((meaning) => (now.flags & meaning) === 0)) {
        this.#breaks.push(`${way} is gone`);
      } else if (meanings.includes(ts.SymbolFlags.Value)) {
        // A type has no direction of its own. It gets one from each value that uses it.
        this.#pairs.push({ way, old: this.#typeOf(symbol), today: this.#typeOf(now), direction: 'gets' });
      }
    }
  }

  run(): readonly string[] {
    // The list grows during the loop, so shorter ways come first.
    for (const pair of this.#pairs) {
      const { way, old, today, direction } = pair;
      const seen = this.#seen[direction].get(old) ?? new Set();
      if (old === today || seen.has(today) || way.split(' ').length > stepsMax) continue;
      if (isObject(old)) this.#seen[direction].set(old, seen.add(today));
      if (isObject(old) && isObject(today)) this.#compareObjects(pair);
      else this.#compareChoices(pair);
    }
    return [...new Set(this.#breaks)];
  }

  #listExports(file: ts.SourceFile): ReadonlyMap<string, ts.Symbol> {
    const module = this.#checker.getSymbolAtLocation(file);
    return new Map(
      (module ? this.#checker.getExportsOfModule(module) : []).map((symbol) => [
        symbol.name,
        (symbol.flags & ts.SymbolFlags.Alias) === 0 ? symbol : this.#checker.getAliasedSymbol(symbol),
      ]),
    );
  }

  /** Each type that a value can have must fit one that its receiver takes. */
  #compareChoices(pair: Pair): void {
    const { way, old, today, direction } = pair;
    const [before, now] = [split(old), split(today)];
    // A type that depends on a type parameter has no members yet. Only its constraint can be compared.
    if ([...before, ...now].some(isGeneric)) {
      this.#compareConstraints(pair);
      return;
    }
    const [given, taken] = direction === 'gets' ? [now, old] : [before, today];
    const paired = new Set<ts.Type>();
    for (const type of before.filter(isObject)) {
      const partners = this.#findPartners(type, now);
      const [partner] = partners;
      // One object may have become several, one for each of its tags.
      const isDivided = partners.filter((one) => this.#hasFewerTags(one, type)).length > 1;
      if (partner === undefined || (isDivided && this.#checker.isTypeAssignableTo(type, today))) continue;
      paired.add(type).add(partner);
      this.#pairs.push({ way, old: type, today: partner, direction });
    }
    for (const type of given) {
      if (paired.has(type) || this.#checker.isTypeAssignableTo(type, taken)) continue;
      // A list of codes, states or kinds may grow.
      if (direction === 'gets' && before.filter((one) => isSameKind(one, type)).length > 1) continue;
      const text = this.#checker.typeToString(type);
      this.#breaks.push(`${way} ${direction === 'gets' ? 'can now be' : 'no longer takes'} ${text}`);
    }
  }

  #compareConstraints({ way, old, today, direction }: Pair): void {
    if (!old.isTypeParameter() || !today.isTypeParameter()) return;
    const [before, now] = [old, today].map((type) => type.getConstraint() ?? this.#checker.getUnknownType());
    if (before && now && direction === 'supplies') this.#pairs.push({ way, old: before, today: now, direction });
  }

  /** The objects among `choices` whose tags agree with those of `type`. The first has the most in common with it. */
  #findPartners(type: ts.Type, choices: readonly ts.Type[]): readonly ts.Type[] {
    const score = (other: ts.Type): number => {
      const names = new Set([type, other].flatMap((one) => one.getProperties().map(({ name }) => name)));
      const shared = type.getProperties().length + other.getProperties().length - names.size;
      return (shared + 1) / (names.size + 1) + Number(isCallable(type) === isCallable(other));
    };
    const agrees = (other: ts.Type): boolean =>
      this.#listTags(type, other).every(([own, others]) => own.some((tag) => others.includes(tag)));
    return choices.filter((one) => isObject(one) && agrees(one)).toSorted((left, right) => score(right) - score(left));
  }

  #hasFewerTags(type: ts.Type, other: ts.Type): boolean {
    return this.#listTags(type, other).some(([own, others]) => own.length < others.length);
  }

  /** The literals of each member that has only literals in both types. */
  #listTags(type: ts.Type, other: ts.Type): ReadonlyArray<readonly [readonly ts.Type[], readonly ts.Type[]]> {
    return type.getProperties().flatMap((member) => {
      const partner = other.getProperty(member.name);
      if (partner === undefined) return [];
      const tags = [split(this.#typeOf(member)), split(this.#typeOf(partner))] as const;
      return tags.flat().every(({ flags }) => (flags & (literals | ts.TypeFlags.BooleanLiteral)) !== 0) ? [tags] : [];
    });
  }

  #compareObjects(pair: Pair): void {
    const { way, old, today, direction } = pair;
    const checker = this.#checker;
    if (direction === 'supplies' && this.#isHandle(old)) return;
    if (isFromLibrary(old) && isFromLibrary(today)) {
      this.#compareLibraryTypes(pair);
      return;
    }
    this.#compareMembers(pair);
    for (const { keyType, type } of checker.getIndexInfosOfType(old)) {
      const now =
        checker.getIndexInfosOfType(today).find((index) => index.keyType === keyType) ??
        checker.getIndexInfoOfType(today, ts.IndexKind.String);
      if (now === undefined) this.#breaks.push(`${way} [] is gone`);
      else this.#pairs.push({ way: `${way} []`, old: type, today: now.type, direction });
    }
    this.#compareOverloads(pair, old.getCallSignatures(), today.getCallSignatures());
    this.#compareOverloads(
      { ...pair, way: `${way} new` },
      old.getConstructSignatures(),
      today.getConstructSignatures(),
    );
  }

  /** A program cannot make the instance of a class with private fields in another way than the package does. */
  #isHandle(type: ts.Type): boolean {
    const name = (type.aliasSymbol ?? type.getSymbol())?.name ?? '';
    return this.#handles.includes(name) || type.getProperties().some((member) => member.name.startsWith('#'));
  }

  #compareLibraryTypes({ way, old, today, direction }: Pair): void {
    const checker = this.#checker;
    const [given, taken] = direction === 'gets' ? [today, old] : [old, today];
    const isSameClass =
      isReference(given) && isReference(taken) && checker.isTypeAssignableTo(given.target, taken.target);
    if (
      isReference(old) &&
      isReference(today) &&
      (isSameClass || [old, today].every((one) => checker.isArrayType(one)))
    ) {
      const contents = checker.getTypeArguments(today);
      for (const [at, type] of checker.getTypeArguments(old).slice(0, old.target.typeParameters?.length).entries()) {
        this.#pairs.push({ way: `${way} <${at}>`, old: type, today: contents[at] ?? type, direction });
      }
    } else if (!checker.isTypeAssignableTo(given, taken)) {
      this.#breaks.push(`${way} was ${checker.typeToString(old)}, and is ${checker.typeToString(today)}`);
    }
  }

  #compareMembers({ way, old, today, direction }: Pair): void {
    const [before, now] = [listMembers(old), listMembers(today)];
    for (const [name, member] of before) {
      const [place, partner] = [`${way} .${name}`, now.get(name)];
      if (partner === undefined) {
        this.#breaks.push(`${place} is gone`);
        continue;
      }
      const [wasOptional, isNowOptional] = [isOptional(member), isOptional(partner)];
      if (direction === 'gets' && isNowOptional && !wasOptional) this.#breaks.push(`${place} can now be missing`);
      else if (direction === 'supplies' && wasOptional && !isNowOptional) this.#breaks.push(`${place} is now needed`);
      else this.#pairs.push({ way: place, old: this.#typeOf(member), today: this.#typeOf(partner), direction });
    }
    if (direction === 'gets') return;
    for (const [name, member] of now) {
      if (!before.has(name) && !isOptional(member)) this.#breaks.push(`${way} .${name} is now needed`);
    }
  }

  #typeOf(symbol: ts.Symbol): ts.Type {
    return this.#checker.getTypeOfSymbol(symbol);
  }

  /** Overloads are compared in their order, so a new one belongs at the end. */
  #compareOverloads({ way, direction }: Pair, old: readonly ts.Signature[], today: readonly ts.Signature[]): void {
    const turned = direction === 'gets' ? 'supplies' : 'gets';
    for (const [index, before] of old.entries()) {
      const now = today[index] ?? today.at(-1);
      if (now === undefined) {
        this.#breaks.push(`${way} () is gone`);
        continue;
      }
      for (const [at, parameter] of now.parameters.entries()) {
        const [place, earlier] = [`${way} (${at})`, before.parameters[at]];
        const isNewNeed = this.#isNeeded(parameter) && (earlier === undefined || !this.#isNeeded(earlier));
        if (direction === 'gets' && isNewNeed) this.#breaks.push(`${place} is now needed`);
        else if (earlier) {
          this.#pairs.push({
            way: place,
            old: this.#typeOf(earlier),
            today: this.#typeOf(parameter),
            direction: turned,
          });
        }
      }
      if (before.parameters.length > now.parameters.length) {
        this.#breaks.push(`${way} (${now.parameters.length}) is gone`);
      }
      const [result, resultNow] = [before.getReturnType(), now.getReturnType()];
      // Nobody uses the result of a function that returns `void`.
      if (((direction === 'gets' ? result : resultNow).flags & ts.TypeFlags.Void) !== 0) continue;
      this.#pairs.push({ way: `${way} ()`, old: result, today: resultNow, direction });
    }
  }

  #isNeeded({ valueDeclaration: node }: ts.Symbol): boolean {
    return (
      node !== undefined && ts.isParameter(node) && !node.dotDotDotToken && !this.#checker.isOptionalParameter(node)
    );
  }
}

function listMembers(type: ts.Type): ReadonlyMap<string, ts.Symbol> {
  const members = type.getProperties().filter(isPublic);
  // The name of a member such as Symbol.iterator ends with a number that differs between the two versions.
  return new Map(members.map((member) => [member.name.replace(/^__(@\w+)@\d+$/, '$1'), member]));
}

function split(type: ts.Type): readonly ts.Type[] {
  return type.isUnion() ? type.types : [type];
}

function isGeneric(type: ts.Type): boolean {
  return type.isIntersection()
    ? type.types.some(isGeneric)
    : (type.flags & ts.TypeFlags.InstantiableNonPrimitive) !== 0;
}

function isCallable(type: ts.Type): boolean {
  return type.getCallSignatures().length > 0;
}

function isOptional({ flags }: ts.Symbol): boolean {
  return (flags & ts.SymbolFlags.Optional) !== 0;
}

function isSameKind(type: ts.Type, other: ts.Type): boolean {
  return (type.flags & other.flags & literals) !== 0 || (isObject(type) && isObject(other));
}
