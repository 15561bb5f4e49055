import ts from 'typescript';
import { isFromLibrary, isPublic, isReference, type PublicTypes } from './read-types.ts';

type Visit = readonly [name: string, type: ts.Type];

/**
 * Every member that a program can reach from these types, through members, parameters and results, as sorted lines `Type.member`. It also enters types
 * that no entry exports. A type without a name gets that of the place where it is first met.
 */
export function listReachableMembers(types: PublicTypes, roots: readonly string[]): readonly string[] {
  const { checker } = types;
  const members = new Set<string>();
  const seen = new Set<ts.Type>();
  const queue = roots.flatMap((root) => types.typesOf(`scalebus type ${root}`).map((type): Visit => [root, type]));
  for (const [place, type] of queue) {
    if (seen.has(type)) continue;
    seen.add(type);
    const name = findOwnName(type) ?? place;
    const components = findComponents(checker, type);
    if (components !== undefined) {
      queue.push(...components.map((one): Visit => [name, one]));
      continue;
    }
    for (const member of type.getProperties().filter(isPublished)) {
      // The name of a member such as Symbol.iterator ends with a number that differs between runs.
      const line = `${name}.${member.name.replace(/^__(@\w+)@\d+$/, '$1')}`;
      members.add(line);
      queue.push([line, checker.getTypeOfSymbol(member)]);
    }
    for (const index of checker.getIndexInfosOfType(type)) queue.push([`${name}[]`, index.type]);
    for (const signature of type.getCallSignatures()) {
      queue.push(...signature.parameters.map((one, at): Visit => [`${name}(${at})`, checker.getTypeOfSymbol(one)]));
      queue.push([`${name}()`, signature.getReturnType()]);
    }
  }
  return [...members].toSorted();
}

/** What a type is composed of; `undefined` if it declares members itself. A generic type is read as declared, because its instances may never end. */
function findComponents(checker: ts.TypeChecker, type: ts.Type): readonly ts.Type[] | undefined {
  if (type.isUnionOrIntersection()) return type.types;
  if ((type.flags & ts.TypeFlags.Object) === 0) return [type.getConstraint() ?? type];
  if (isFromLibrary(type)) return isReference(type) ? checker.getTypeArguments(type) : [];
  return isReference(type) && type.target !== type ? [type.target, ...checker.getTypeArguments(type)] : undefined;
}

function findOwnName(type: ts.Type): string | undefined {
  // A generic alias has other members in each place.
  if (type.aliasTypeArguments !== undefined) return undefined;
  const symbol = type.aliasSymbol ?? type.getSymbol();
  const named = ts.SymbolFlags.Class | ts.SymbolFlags.Interface | ts.SymbolFlags.TypeAlias;
  return symbol !== undefined && (symbol.flags & named) !== 0 && isPublic(symbol) ? symbol.name : undefined;
}

/** The declarations of the package leave out what is tagged as internal. */
function isPublished(member: ts.Symbol): boolean {
  return isPublic(member) && !member.getJsDocTags().some(({ name }) => name === 'internal');
}
