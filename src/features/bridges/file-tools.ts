import { readFile } from 'node:fs/promises';
import { resolve, sep } from 'node:path';
import type { Language } from './file/field-kinds.ts';
import type { FieldTools } from './file/settings-group.ts';
import { SecretRedactor, type SecretSource } from './file/secret-redactor.ts';
import { must } from '../../base/assert.ts';
import type { Clock } from '../../base/clock.ts';
import { decodeTextFile } from '../../config/text-file.ts';
import { ExpressionCompiler } from '../../expression/expression-compiler.ts';
import type { SourceText, ReportError, RuleFunctions } from '../../expression/api.ts';
import { TemplateCompiler } from '../../expression/template-compiler.ts';

/**
 * Creates what is needed to read the fields of one bridge definition: compilers for its expressions and templates, and
 * a source for its secrets. `restrictsSecrets` is true for a resource in the registry, which may only read certain
 * secrets, and false for a bridge that the program starts.
 */
export function createFileTools(
  clock: Clock,
  functions: RuleFunctions,
  restrictsSecrets: boolean,
  warn?: (warning: string) => void,
): FieldTools {
  const createLanguage = (captures: readonly string[]): Language => {
    const expressions = new ExpressionCompiler(
      { captures: [...new Set(captures)], functions, clock, warn },
      throwError,
    );
    const templates = new TemplateCompiler(expressions, throwError);
    return {
      expression: (text) =>
        Object.assign(must(expressions.compile(toSourceText(text)), 'an expression'), {
          inSlices: expressions.toSliced(text),
        }),
      condition: (text) => must(expressions.compileCondition(toSourceText(text)), 'a condition'),
      text: (text) => must(templates.compileText(toSourceText(text)), 'a template'),
      topic: (text) => must(templates.compileTopic(toSourceText(text)), 'a topic'),
    };
  };
  return { language: createLanguage, secrets: new SecretRedactor(restrictsSecrets ? limitedSource : anySource) };
}

const throwError: ReportError = (_place, expected, found) => {
  throw new Error(`expected ${expected}, found ${found}`);
};

function toSourceText(text: string): SourceText {
  return { text, place: (offset) => ({ line: 1, column: offset + 1 }) };
}

const anySource: SecretSource = (kind, name) => async () => {
  if (kind === 'env') {
    const value = process.env[name];
    if (value === undefined) throw new Error(`the variable ${name} is not set on this node`);
    return value;
  }
  const read = decodeTextFile(await readFile(name));
  if (read.kind !== 'text') throw new Error(`the file ${name} is not a text file`);
  return read.text.replace(/[\r\n]+$/, '');
};

/**
 * The secret source for resources. A resource chooses its server, so without this restriction its author could send any
 * secret of a node there.
 */
const limitedSource: SecretSource = (kind, name) => {
  if (kind === 'env') {
    if (!name.startsWith('BRIDGE_')) throw new Error('a resource reads only variables that begin with BRIDGE_');
    return anySource(kind, name);
  }
  const configuredDirectory = process.env['SCALEBUS_BRIDGE_SECRETS'] ?? '';
  const directory = resolve(configuredDirectory === '' ? '/run/secrets/bridges' : configuredDirectory);
  const path = resolve(directory, name);
  if (!path.startsWith(directory + sep)) {
    throw new Error(
      `a resource reads only files in ${directory}; the variable SCALEBUS_BRIDGE_SECRETS of the node names this folder`,
    );
  }
  return anySource(kind, path);
};
