/** Compiles and runs small Java programs. Their libraries come from Maven Central. */
import { spawnSync } from 'node:child_process';
import { mkdirSync, readFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { quickJava } from './java-flags.ts';
import { LineProcess } from './line-process.ts';
import { rootDir } from './paths.ts';

/** A Java program, by paths from the root of the checkout. */
export interface JavaSources {
  /** The folder with the pom.xml that names the libraries. */
  readonly project: string;
  readonly files: readonly string[];
}

/** The class path of a compiled program, or what this machine lacks for it. */
export type JavaBuild = { readonly classPath: string } | { readonly missing: string };

const buildTimeoutMs = 240_000;
const compilerFlags = quickJava.map((flag) => `-J${flag}`);
const classPathGoal = 'org.apache.maven.plugins:maven-dependency-plugin:3.8.1:build-classpath';

/** Downloads the libraries and compiles the program. Throws if the source does not compile. */
export function buildJava({ project, files }: JavaSources): JavaBuild {
  // The user's own flags come last, so they win.
  const env = { ...process.env, MAVEN_OPTS: [...quickJava, process.env['MAVEN_OPTS'] ?? ''].join(' ') };
  const options = { cwd: rootDir, env, encoding: 'utf8', timeout: buildTimeoutMs } as const;
  if (spawnSync('javac', [...compilerFlags, '--release', '25', '-version'], options).status !== 0) {
    return { missing: 'a JDK of Java 25 or later is not installed' };
  }
  const target = join(rootDir, project, 'target');
  const list = join(target, 'libraries.txt');
  mkdirSync(target, { recursive: true });
  const maven = spawnSync('mvn', ['-B', '-q', '-f', project, classPathGoal, `-Dmdep.outputFile=${list}`], options);
  if (maven.error !== undefined) return { missing: `Maven does not run (apt install maven): ${maven.error.message}` };
  if (maven.status !== 0) return { missing: `Maven did not get the libraries: ${maven.stdout.split('\n')[0] ?? ''}` };
  const classPath = `${target}${delimiter}${readFileSync(list, 'utf8')}`;
  if (files.length === 0) return { classPath };
  const compiler = spawnSync(
    'javac',
    [...compilerFlags, '-proc:none', '-cp', classPath, '-d', target, ...files],
    options,
  );
  if (compiler.status !== 0) throw new Error(`${files.join(', ')} do not compile: ${compiler.stderr}`);
  return { classPath };
}

/** Starts a compiled program. `args` are the flags of Java, the main class and its arguments. */
export function startJava(classPath: string, args: readonly string[]): LineProcess {
  return new LineProcess('java', ['-cp', classPath, ...args]);
}
