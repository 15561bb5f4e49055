import { readdirSync, readFileSync } from 'node:fs';
import ts from 'typescript';

/** The TypeScript files below a folder, in the same order on every system. Those of the folder itself come first. */
export function listSourceFiles(folder: string): readonly string[] {
  return readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .map((name) => `${folder}/${name.replaceAll('\\', '/')}`)
    .filter((path) => /\.tsx?$/.test(path))
    .toSorted()
    .toSorted((left, right) => left.split('/').length - right.split('/').length);
}

/** The syntax tree of a file. */
export function parseSourceFile(path: string): ts.SourceFile {
  return ts.createSourceFile(path, readFileSync(path, 'utf8'), ts.ScriptTarget.Latest, true);
}
