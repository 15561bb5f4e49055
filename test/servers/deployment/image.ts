import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, readFileSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { UserFolder } from '../../package/user-folder.ts';

/** What a container gets from its image. */
export interface Image {
  readonly env: Readonly<Record<string, string>>;
  readonly entry: readonly string[];
  readonly user: number;
  readonly workFolder: string;
  /** Where this machine has its folder `/app`. */
  readonly appFolder: string;
  /** The owner of `/data`, which Docker gives to a new volume. */
  readonly dataOwner: number;
}

/** Performs the steps of the Dockerfile, with a folder for each stage and the Node.js of this test. */
export async function buildImage(folder: UserFolder): Promise<Image> {
  const env: Record<string, string> = {};
  let [stage, workFolder, entry, user] = ['', '', [''], 0];
  const inStage = (text: string, name = stage): string =>
    text.replaceAll(/(?<=^| )\/(?=source|app|data)/g, `${join(folder.path, name)}/`);
  const steps: Record<string, (rest: string) => unknown> = {
    FROM: (rest) => {
      stage = rest.split(' AS ')[1] ?? 'image';
      workFolder = '/';
    },
    WORKDIR: (rest) => mkdirSync(inStage((workFolder = rest)), { recursive: true }),
    // The user `node` of the base image has the number 1000.
    RUN: (rest) => folder.type(`cd ${inStage(workFolder)} && ${inStage(rest).replaceAll(/(?<= -[og] )node/g, '1000')}`),
    COPY: (rest) => {
      if (rest === '. .') return copyRepository(inStage(workFolder));
      const [from = '', source = '', target = ''] = rest.replace('--from=', '').split(' ');
      return cpSync(inStage(source, from), inStage(target), { recursive: true, verbatimSymlinks: true });
    },
    ENV: (rest) => {
      for (const [name = '', value = ''] of rest.split(' ').map((pair) => pair.split('='))) {
        env[name] = value.replace('$PATH', `${dirname(process.execPath)}:/usr/bin:/bin`);
      }
    },
    USER: (rest) => (user = Number(rest)),
    ENTRYPOINT: (rest) => (entry = JSON.parse(rest) as string[]),
  };
  for (const [, word = '', rest = ''] of readFileSync('deploy/Dockerfile', 'utf8').matchAll(/^([A-Z]+) (.*)$/gm)) {
    assert.ok(word in steps || ['ARG', 'VOLUME', 'EXPOSE', 'CMD'].includes(word), `unknown step ${word}`);
    await steps[word]?.(rest);
  }
  checkVersions(inStage('/app'));
  // The image must not need its first stage.
  await folder.type('rm -r build');
  return { env, entry, user, workFolder, appFolder: inStage('/app'), dataOwner: statSync(inStage('/data')).uid };
}

/** The image has the dependencies that the tests ran with, and the mail client. */
function checkVersions(appFolder: string): void {
  const [tested, installed] = [listVersions('.'), listVersions(appFolder)];
  assert.deepEqual(
    installed.filter((one) => !tested.includes(one)),
    [],
  );
  assert.ok(existsSync(join(appFolder, 'node_modules/nodemailer')));
}

function listVersions(folder: string): readonly string[] {
  const { packages } = JSON.parse(readFileSync(join(folder, 'package-lock.json'), 'utf8')) as {
    packages: Record<string, { version: string }>;
  };
  return Object.entries(packages).flatMap(([path, { version }]) => {
    const name = path.replace(/.*node_modules\//, '');
    return name === '' || name === 'scalebus' ? [] : `${name}@${version}`;
  });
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
