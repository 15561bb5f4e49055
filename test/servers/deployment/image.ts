import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { UserFolder } from '../../package/user-folder.js';

/** What a container gets from its image. */
export interface Image {
  readonly env: Readonly<Record<string, string>>;
  readonly entry: readonly string[];
}

/** Performs the steps of the Dockerfile, with a folder for each stage and the Node.js and user of this test. */
export async function buildImage(folder: UserFolder): Promise<Image> {
  const env: Record<string, string> = {};
  let [stage, workFolder, entry] = ['', '', ['']];
  const inStage = (text: string, name = stage): string =>
    text.replaceAll(/(?<=^| )\/(?=source|app|data)/g, `${join(folder.path, name)}/`);
  const steps: Record<string, (rest: string) => unknown> = {
    FROM: (rest) => (stage = rest.split(' AS ')[1] ?? 'image'),
    WORKDIR: (rest) => mkdirSync((workFolder = inStage(rest)), { recursive: true }),
    RUN: (rest) => folder.type(`cd ${workFolder} && ${inStage(rest).replace(' -o node -g node', '')}`),
    COPY: (rest) => {
      if (rest === '. .') return copyRepository(workFolder);
      const [from = '', source = '', target = ''] = rest.replace('--from=', '').split(' ');
      return cpSync(inStage(source, from), inStage(target), { recursive: true, verbatimSymlinks: true });
    },
    ENV: (rest) => {
      for (const [name = '', value = ''] of rest.split(' ').map((pair) => pair.split('='))) {
        env[name] = name === 'PATH' ? inStage(value).replace('$PATH', process.env['PATH'] ?? '') : value;
      }
    },
    ENTRYPOINT: (rest) => (entry = JSON.parse(rest) as string[]),
  };
  for (const [, word = '', rest = ''] of readFileSync('deploy/Dockerfile', 'utf8').matchAll(/^([A-Z]+) (.*)$/gm)) {
    assert.ok(word in steps || ['ARG', 'USER', 'VOLUME', 'EXPOSE', 'CMD'].includes(word), `unknown step ${word}`);
    await steps[word]?.(rest);
  }
  // The image must not need its first stage.
  await folder.type('rm -r build');
  return { env, entry };
}

function copyRepository(target: string): void {
  const ignored = new Set(listFiles('--ignored', '--exclude-from=deploy/Dockerfile.dockerignore'));
  for (const file of listFiles('--others', '--exclude-standard')) {
    if (!ignored.has(file) && existsSync(file)) cpSync(file, join(target, file));
  }
}

function listFiles(...flags: readonly string[]): readonly string[] {
  return execFileSync('git', ['ls-files', '-z', '--cached', ...flags], { encoding: 'utf8' }).split('\0');
}
