/** The language service of TypeScript, as an editor runs it. */
import assert from 'node:assert/strict';
import { dirname } from 'node:path';
import ts from 'typescript';

/** Opens a project that has one file. */
export function openEditor(file: string): ts.LanguageService {
  return ts.createLanguageService({
    ...ts.sys,
    useCaseSensitiveFileNames: () => ts.sys.useCaseSensitiveFileNames,
    getCurrentDirectory: () => dirname(file),
    getCompilationSettings: () => ({ strict: true, module: ts.ModuleKind.NodeNext, types: ['node'] }),
    getDefaultLibFileName: ts.getDefaultLibFilePath,
    getScriptFileNames: () => [file],
    getScriptVersion: () => '1',
    getScriptSnapshot: (name) => ts.ScriptSnapshot.fromString(ts.sys.readFile(name) ?? ''),
  });
}

/** The name of a parameter or of a type that holds options. */
const optionsName = /(?:options|settings|config|definition)$/i;

/**
 * The description of each option of the modules that a file imports, by the path of the option. A tag is no description.
 * It follows exports, their members and their results to each parameter with options, and then goes through all nested fields.
 */
export function describeOptions(editor: ts.LanguageService, file: string): Map<string, string> {
  const program = editor.getProgram() ?? assert.fail('the editor has no program');
  const checker = program.getTypeChecker();
  const texts = new Map<string, string>();
  const isForeign = ({ declarations = [] }: ts.Symbol): boolean =>
    declarations.some(
      (one) =>
        !one.getSourceFile().fileName.includes('/dist/') ||
        /node_modules\/(?!scalebus\/)/.test(one.getSourceFile().fileName),
    );
  const fieldsOf = (type: ts.Type): ts.Symbol[] => type.getProperties().filter((field) => !isForeign(field));
  const partsOf = (given: ts.Type): readonly ts.Type[] => {
    const type = checker.getBaseConstraintOfType(given) ?? given;
    if (type.isUnion()) return type.types.flatMap(partsOf);
    return (type.flags & (ts.TypeFlags.Object | ts.TypeFlags.Intersection)) === 0 ? [] : [type];
  };

  const seenOptions = new Set<ts.Type>();
  const visitOptions = (given: ts.Type, path: string): void => {
    for (const type of partsOf(given)) {
      if (seenOptions.has(type)) continue;
      seenOptions.add(type);
      // An object of the program, such as a logger, is the value of one option. Its members are no options.
      if (path.includes(':') && fieldsOf(type).some(isNeededMethod)) continue;
      for (const item of [type.getNumberIndexType(), type.getStringIndexType()]) if (item) visitOptions(item, path);
      for (const field of fieldsOf(type)) {
        const name = `${path}${path.includes(':') ? '.' : ': '}${field.name}`;
        // Several groups of a union may have a field of one name.
        if (texts.get(name) !== '') texts.set(name, ts.displayPartsToString(field.getDocumentationComment(checker)));
        visitOptions(checker.getTypeOfSymbol(field), name);
      }
    }
  };

  // A generic method may return a new type each time, so a declaration is visited once.
  const seenMembers = new Set<unknown>();
  const visitMembers = (given: ts.Type, path: string): void => {
    for (const type of partsOf(checker.getAwaitedType(given) ?? given)) {
      if (seenMembers.has(type.getSymbol() ?? type)) continue;
      seenMembers.add(type.getSymbol() ?? type);
      for (const signature of [...type.getCallSignatures(), ...type.getConstructSignatures()]) {
        for (const parameter of signature.parameters.filter(({ name }) => optionsName.test(name))) {
          visitOptions(checker.getTypeOfSymbol(parameter), path);
        }
        visitMembers(signature.getReturnType(), `${path}()`);
      }
      for (const field of fieldsOf(type)) visitMembers(checker.getTypeOfSymbol(field), `${path}.${field.name}`);
    }
  };

  for (const { moduleSpecifier } of program.getSourceFile(file)?.statements.filter(ts.isImportDeclaration) ?? []) {
    const entry =
      checker.getSymbolAtLocation(moduleSpecifier) ?? assert.fail(`${moduleSpecifier.getText()} is missing`);
    for (const exported of checker.getExportsOfModule(entry)) {
      const symbol = (exported.flags & ts.SymbolFlags.Alias) === 0 ? exported : checker.getAliasedSymbol(exported);
      const isValue = (symbol.flags & ts.SymbolFlags.Value) !== 0;
      const type = isValue ? checker.getTypeOfSymbol(symbol) : checker.getDeclaredTypeOfSymbol(symbol);
      if (!isValue && exported.name.endsWith('Options')) visitOptions(type, exported.name);
      else visitMembers(type, exported.name);
    }
  }
  return texts;
}

function isNeededMethod({ flags }: ts.Symbol): boolean {
  return (flags & ts.SymbolFlags.Method) !== 0 && (flags & ts.SymbolFlags.Optional) === 0;
}
