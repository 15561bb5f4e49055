/** Lists the functions and methods that a program can reach from the package's entries, by asking the compiler. */
import assert from 'node:assert/strict';
import { resolve } from 'node:path';
import type { Node } from 'typescript-native/ast';
import { isClassDeclaration, isInterfaceDeclaration, isTypeAliasDeclaration } from 'typescript-native/ast/is';
import {
  API,
  type Checker,
  type Signature,
  type Symbol as TsSymbol,
  SymbolFlags,
  type Type,
  TypeFlags,
} from 'typescript-native/sync';
import { entryPoints } from './api-surface.ts';

/** What the types say about one option. */
export interface ApiOption {
  readonly name: string;
  readonly takesDuration: boolean;
  /** It takes a `Date`. */
  readonly takesDate: boolean;
  readonly takesInstant: boolean;
}

/** A public function or method, with its overloads merged. */
export interface ApiMethod {
  /** Such as `createNode` or `Registry.lock`. */
  readonly name: string;
  /** The fields of its parameters that are objects of named values. */
  readonly options: readonly ApiOption[];
  /** Its other parameters. */
  readonly positionals: readonly ApiOption[];
  /** Its result is an async iterable. */
  readonly returnsItems: boolean;
  /** Its result has a method such as `stop` or `release`. */
  readonly returnsHandle: boolean;
  readonly returnsDisposable: boolean;
}

/** Parameters that have optional fields, but are things and not options. */
const thingNames = new Set(['job', 'node', 'error', 'fixture', 'contract', 'product', 'sources']);
const optionNames = new Set(['options', 'definition', 'parts', 'filter']);
/** Exported types that a program only meets through generic types, which the walk does not instantiate. */
const receivedTypes = new Set(['KeyedObject']);
/** The options of the generated methods of clients. Each is listed as a method of this name. */
const optionTypes = new Set(['CallOptions', 'StreamOptions', 'ObjectCallOptions']);
const endingNames = new Set(['stop', 'close', 'release', 'unsubscribe', 'unregister', 'resign', 'leave']);

/** Follows the exported values, their properties, their results, and the arguments that callbacks receive. */
export function listApiMethods(): readonly ApiMethod[] {
  // The native compiler, because the other one needs 20 s for this.
  using api = new API({ cwd: process.cwd() });
  const config = resolve('tsconfig.build.json');
  const project = api.createSnapshot({ openProjects: [config] }).getConfiguredProject(config);
  assert.ok(project !== undefined, `${config} is missing`);
  const walk = new Walk(project.checker);
  for (const path of Object.values(entryPoints)) {
    const file: Node | undefined = project.program.getSourceFile(resolve(path));
    const entry: TsSymbol | undefined = file && project.checker.getSymbolAtLocation(file);
    assert.ok(entry !== undefined, `${path} is missing`);
    walk.visitEntry(entry);
  }
  return [...walk.methods.values()].toSorted((a, b) => (a.name < b.name ? -1 : 1));
}

class Walk {
  readonly methods = new Map<string, ApiMethod>();
  readonly #checker: Checker;
  readonly #seen = new Set<string | number>();

  constructor(checker: Checker) {
    this.#checker = checker;
  }

  visitEntry(entry: TsSymbol): void {
    for (const alias of this.#checker.getExportsOfModule(entry)) {
      const symbol = alias.flags & SymbolFlags.Alias ? this.#checker.getAliasedSymbol(alias) : alias;
      if (symbol.flags & SymbolFlags.Value) this.#visitMember(symbol);
      else if (receivedTypes.has(alias.name)) this.#visitType(this.#checker.getDeclaredTypeOfSymbol(symbol));
      else if (optionTypes.has(alias.name)) this.#addOptionType(symbol);
    }
  }

  #addOptionType(symbol: TsSymbol): void {
    const { name } = symbol;
    const members = this.#checker
      .getDeclaredTypeOfSymbol(symbol)
      .getProperties()
      .filter((one) => this.#isPublic(one));
    const options = members.map((one) => this.#describe(one));
    this.methods.set(name, {
      name,
      options,
      positionals: [],
      returnsItems: false,
      returnsHandle: false,
      returnsDisposable: false,
    });
  }

  #visitMember(symbol: TsSymbol): void {
    const [declaration] = symbol.declarations;
    const place = `${declaration?.path}:${declaration?.index}`;
    if (declaration === undefined || this.#seen.has(place) || !this.#isPublic(symbol)) return;
    this.#seen.add(place);
    const type = this.#checker.getTypeOfSymbol(symbol).getNonNullableType();
    for (const signature of [...type.getCallSignatures(), ...type.getConstructSignatures()]) {
      const owner = symbol.flags & SymbolFlags.ClassMember ? `${findOwnerName(declaration.resolve())}.` : '';
      this.#visitSignature(owner + symbol.name, signature);
    }
    this.#visitType(type);
  }

  #visitType(type: Type): void {
    if (this.#seen.has(type.id)) return;
    this.#seen.add(type.id);
    if (type.isUnionType()) for (const part of type.getTypes()) this.#visitType(part);
    if (!(type.flags & (TypeFlags.Object | TypeFlags.Intersection))) return;
    if (!isForeign(type)) for (const member of type.getProperties()) this.#visitMember(member);
    // A promise, array or iterable hands out its items.
    else if (type.isTypeReference()) for (const item of this.#checker.getTypeArguments(type)) this.#visitType(item);
  }

  /** Whether a member is ours, and stays in the package's declarations. */
  #isPublic(symbol: TsSymbol): boolean {
    if (/[#@]/.test(symbol.name) || symbol.declarations.some(({ path }) => path.includes('node_modules'))) return false;
    return !symbol.getJsDocTags(this.#checker).some(({ name }) => name === 'internal');
  }

  #visitSignature(name: string, signature: Signature): void {
    const returned = this.#checker.getReturnTypeOfSignature(signature);
    const result = (this.#checker.getAwaitedType(returned) ?? returned).getNonNullableType();
    const resultNames = result.flags & TypeFlags.StringLike ? [] : result.getProperties().map((one) => one.name);
    const earlier = this.methods.get(name);
    const options = [...(earlier?.options ?? [])];
    const positionals = [...(earlier?.positionals ?? [])];
    const received: Type[] = [];
    for (const parameter of signature.getParameters()) {
      const parts = this.#partsOf(parameter);
      const named = parts
        .filter((part) => this.#isOptions(parameter.name, part))
        .flatMap((part) => part.getProperties());
      if (named.length === 0) positionals.push(this.#describe(parameter));
      options.push(...named.filter((one) => this.#isPublic(one)).map((one) => this.#describe(one)));
      const callbacks = parts.flatMap((part) => part.getCallSignatures());
      received.push(
        ...callbacks.flatMap((one) => one.getParameters().map((given) => this.#checker.getTypeOfSymbol(given))),
      );
    }
    this.methods.set(name, {
      name,
      options: [...new Map(options.map((one) => [one.name, one])).values()],
      positionals,
      returnsItems: resultNames.some((one) => one.includes('@asyncIterator')),
      returnsHandle: earlier?.returnsHandle === true || resultNames.some((one) => endingNames.has(one)),
      returnsDisposable:
        earlier?.returnsDisposable === true || resultNames.some((one) => /@(asyncD|d)ispose/.test(one)),
    });
    for (const type of [result, ...received]) this.#visitType(type);
  }

  /** Options are an object of our own that is named so, or has an optional field and no method that must be there. */
  #isOptions(parameter: string, type: Type): boolean {
    if (!(type.flags & (TypeFlags.Object | TypeFlags.Intersection))) return false;
    if (isForeign(type)) return false;
    if (thingNames.has(parameter) || optionNames.has(parameter)) return optionNames.has(parameter);
    const members = type.getProperties();
    const required = members.filter(({ flags }) => !(flags & SymbolFlags.Optional));
    return required.length < members.length && required.every(({ flags }) => !(flags & SymbolFlags.Method));
  }

  #partsOf(symbol: TsSymbol): readonly Type[] {
    const declared = this.#checker.getTypeOfSymbol(symbol);
    const type = this.#checker.getBaseConstraintOfType(declared) ?? declared;
    return type.isUnionType() ? type.getTypes() : [type];
  }

  #describe(symbol: TsSymbol): ApiOption {
    const parts = this.#partsOf(symbol);
    const names = new Set(parts.map((part) => part.getSymbol()?.name));
    return {
      name: symbol.name,
      takesDuration: names.has('TemporalDuration'),
      takesDate: names.has('Date'),
      takesInstant: names.has('TemporalTime'),
    };
  }
}

function findOwnerName(node: Node | undefined): string | undefined {
  if (node === undefined) return undefined;
  const isOwner = isInterfaceDeclaration(node) || isClassDeclaration(node) || isTypeAliasDeclaration(node);
  return isOwner ? node.name?.text : findOwnerName(node.parent);
}

/** Whether a type is one of the language or of a library. Mapped types such as `Omit` have our members, and are not. */
function isForeign(type: Type): boolean {
  const symbol = type.getSymbol();
  return (
    symbol !== undefined &&
    symbol.name !== '__type' &&
    symbol.declarations.every(({ path }) => path.includes('node_modules'))
  );
}
