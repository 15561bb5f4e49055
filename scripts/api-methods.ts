/** Lists the functions and methods that a program can reach from the package's entries, by asking the compiler. */
import { dirname, resolve } from 'node:path';
import ts from 'typescript';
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
const optionNames = new Set(['options', 'definition', 'filter']);
/** Exported types that a program only meets through generic types, which the walk does not instantiate. */
const receivedTypes = new Set(['KeyedObject']);
/** The options of the generated methods of clients. Each is listed as a method of this name. */
const optionTypes = new Set(['CallOptions', 'StreamOptions', 'ObjectCallOptions']);
const endingNames = new Set(['stop', 'close', 'release', 'unsubscribe', 'unregister', 'resign', 'leave']);

/** Follows the exported values, their properties, their results, and the arguments that callbacks receive. */
export function listApiMethods(): readonly ApiMethod[] {
  const { config } = ts.readConfigFile('tsconfig.base.json', ts.sys.readFile) as { config: { compilerOptions: object } };
  const { options } = ts.convertCompilerOptionsFromJson(config.compilerOptions, '.');
  const entries = Object.values(entryPoints).map((path) => resolve(path));
  const host = ts.createCompilerHost(options);
  host.jsDocParsingMode = ts.JSDocParsingMode.ParseNone;
  // Libraries, and the code that features load by `import()`, only cost time here. Without them, their types are `any`.
  host.resolveModuleNameLiterals = (literals, from) =>
    literals.map(({ text, parent }) => ({
      resolvedModule:
        text.startsWith('.') && text.endsWith('.ts') && !ts.isCallExpression(parent)
          ? { resolvedFileName: resolve(dirname(from), text), extension: ts.Extension.Ts }
          : undefined,
    }));
  const program = ts.createProgram(entries, options, host);
  const walk = new Walk(program.getTypeChecker());
  for (const entry of entries) walk.visitEntry(program.getSourceFile(entry));
  return [...walk.methods.values()].toSorted((a, b) => (a.name < b.name ? -1 : 1));
}

class Walk {
  readonly methods = new Map<string, ApiMethod>();
  readonly #checker: ts.TypeChecker;
  readonly #seen = new Set<ts.Node | ts.Type>();

  constructor(checker: ts.TypeChecker) {
    this.#checker = checker;
  }

  visitEntry(file: ts.SourceFile | undefined): void {
    const entry = file === undefined ? undefined : this.#checker.getSymbolAtLocation(file);
    if (entry === undefined) throw new Error('an entry is missing');
    for (const alias of this.#checker.getExportsOfModule(entry)) {
      const symbol = alias.flags & ts.SymbolFlags.Alias ? this.#checker.getAliasedSymbol(alias) : alias;
      if (alias.declarations?.some(ts.isTypeOnlyExportDeclaration) !== true) this.#visitMember(symbol);
      else if (receivedTypes.has(alias.name)) this.#visitType(this.#checker.getDeclaredTypeOfSymbol(symbol));
      else if (optionTypes.has(alias.name)) this.#addOptionType(symbol);
    }
  }

  #addOptionType(symbol: ts.Symbol): void {
    const { name } = symbol;
    const members = this.#checker.getDeclaredTypeOfSymbol(symbol).getProperties().filter(isPublicSymbol);
    const options = members.map((one) => this.#describe(one));
    this.methods.set(name, { name, options, positionals: [], returnsItems: false, returnsHandle: false, returnsDisposable: false });
  }

  #visitMember(symbol: ts.Symbol): void {
    const declaration = symbol.declarations?.[0];
    if (declaration === undefined || this.#seen.has(declaration) || !isPublic(declaration)) return;
    this.#seen.add(declaration);
    const type = this.#checker.getTypeOfSymbol(symbol).getNonNullableType();
    for (const signature of [...type.getCallSignatures(), ...type.getConstructSignatures()]) {
      this.#visitSignature(nameOf(symbol, declaration), signature);
    }
    this.#visitType(type);
  }

  #visitType(type: ts.Type): void {
    if (this.#seen.has(type)) return;
    this.#seen.add(type);
    if (type.isUnion()) for (const part of type.types) this.#visitType(part);
    if (!(type.flags & (ts.TypeFlags.Object | ts.TypeFlags.Intersection))) return;
    for (const member of type.getProperties()) this.#visitMember(member);
    // A promise, array or iterable hands out its items.
    const isForeign = type.symbol?.declarations?.every((one) => !isPublic(one)) === true;
    if (isForeign) for (const item of this.#checker.getTypeArguments(type as ts.TypeReference)) this.#visitType(item);
  }

  #visitSignature(name: string, signature: ts.Signature): void {
    const returned = signature.getReturnType();
    const result = (this.#checker.getAwaitedType(returned) ?? returned).getNonNullableType();
    const resultNames = result.flags & ts.TypeFlags.StringLike ? [] : result.getProperties().map((one) => one.name);
    const earlier = this.methods.get(name);
    const options = [...(earlier?.options ?? [])];
    const positionals = [...(earlier?.positionals ?? [])];
    const received: ts.Type[] = [];
    for (const parameter of signature.parameters) {
      const parts = this.#partsOf(parameter);
      const named = parts.filter((part) => this.#isOptions(parameter.name, part)).flatMap((part) => part.getProperties());
      if (named.length === 0) positionals.push(this.#describe(parameter));
      options.push(...named.filter(isPublicSymbol).map((one) => this.#describe(one)));
      const callbacks = parts.flatMap((part) => part.getCallSignatures());
      received.push(...callbacks.flatMap((one) => one.parameters.map((given) => this.#checker.getTypeOfSymbol(given))));
    }
    this.methods.set(name, {
      name,
      options: [...new Map(options.map((one) => [one.name, one])).values()],
      positionals,
      returnsItems: resultNames.some((one) => one.startsWith('__@asyncIterator')),
      returnsHandle: earlier?.returnsHandle === true || resultNames.some((one) => endingNames.has(one)),
      returnsDisposable: earlier?.returnsDisposable === true || resultNames.some((one) => /^__@(asyncD|d)ispose/.test(one)),
    });
    for (const type of [result, ...received]) this.#visitType(type);
  }

  /** Options are an object of our own that is named so, or has an optional field and no method that must be there. */
  #isOptions(parameter: string, type: ts.Type): boolean {
    if (!(type.flags & (ts.TypeFlags.Object | ts.TypeFlags.Intersection))) return false;
    if (type.symbol?.declarations?.every((one) => !isPublic(one)) === true && type.symbol.name !== '__type') return false;
    if (thingNames.has(parameter) || optionNames.has(parameter)) return optionNames.has(parameter);
    const members = type.getProperties();
    const required = members.filter(({ flags }) => !(flags & ts.SymbolFlags.Optional));
    return required.length < members.length && required.every(({ flags }) => !(flags & ts.SymbolFlags.Method));
  }

  #partsOf(symbol: ts.Symbol): readonly ts.Type[] {
    const declared = this.#checker.getTypeOfSymbol(symbol);
    const type = this.#checker.getBaseConstraintOfType(declared) ?? declared;
    return type.isUnion() ? type.types : [type];
  }

  #describe(symbol: ts.Symbol): ApiOption {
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

function isPublicSymbol({ declarations = [] }: ts.Symbol): boolean {
  return declarations.every(isPublic);
}

/** Whether a declaration is ours, and stays in the package's declarations. */
function isPublic(declaration: ts.Declaration): boolean {
  const { fileName, text } = declaration.getSourceFile();
  if (fileName.includes('node_modules')) return false;
  if (text.slice(declaration.pos, declaration.getStart()).includes('@internal')) return false;
  const name = ts.getNameOfDeclaration(declaration);
  const isHidden = (ts.getCombinedModifierFlags(declaration) & ts.ModifierFlags.NonPublicAccessibilityModifier) !== 0;
  return !isHidden && !(name !== undefined && ts.isPrivateIdentifier(name));
}

function nameOf(symbol: ts.Symbol, declaration: ts.Declaration): string {
  const owner = ts.findAncestor(
    declaration.parent,
    (node) => ts.isInterfaceDeclaration(node) || ts.isClassDeclaration(node) || ts.isTypeAliasDeclaration(node),
  );
  const ownerName = owner === undefined ? undefined : ts.getNameOfDeclaration(owner as ts.Declaration)?.getText();
  return ownerName === undefined ? symbol.name : `${ownerName}.${symbol.name}`;
}
