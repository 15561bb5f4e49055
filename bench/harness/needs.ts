/** What a contender needs on this machine: its server, and the packages of the peers. */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { Entry, ServerProgram } from '../contender.ts';
import { hasProgram, programVersion } from './broker.ts';
import { buildJava, type JavaBuild } from './java.ts';
import { buildNatsClient } from './nats.ts';
import { rootDir } from './paths.ts';
import { findMissingStore } from './store-servers.ts';

/** Why an entry cannot run here, or empty. Installs the peers' packages the first time that one is asked for. */
export function missing({ packages, broker, java, go, module, project, store }: Entry): string {
  if (store !== undefined) return findMissingStore(store) ?? '';
  if (java === true) {
    const build = javaBuildOf(module, project);
    return 'missing' in build ? build.missing : '';
  }
  const ofServer = typeof broker === 'object' ? missingServer(broker) : '';
  if (ofServer !== '') return ofServer;
  if (go === true) return buildNatsClient();
  return packages.length > 0 ? installPeers() : '';
}

/** Why a server cannot run here, or empty. */
export function missingServer({ program, get, versionMin }: ServerProgram): string {
  if (!hasProgram(program)) return `${program} is not installed (${get})`;
  if (versionMin === undefined) return '';
  const version = /\d[\d.]*/.exec(programVersion(program))?.[0] ?? '0';
  const isOld = version.localeCompare(versionMin, 'en', { numeric: true }) < 0;
  return isOld ? `${program} ${version} is older than ${versionMin} (${get})` : '';
}

/** The version of the server that an entry talks to, for its lines. */
export function serverOf({ broker }: Entry): { readonly server?: string } {
  return typeof broker === 'object' ? { server: programVersion(broker.program) } : {};
}

const javaBuilds = new Map<string, JavaBuild>();

/** Compiles the source file of a Java contender, once for each run. */
export function javaBuildOf(file: string, project?: string): JavaBuild {
  const files = project === undefined ? [file, 'bench/peers/java/EchoLoop.java'] : [file];
  const build = javaBuilds.get(file) ?? buildJava({ project: project ?? dirname(file), files });
  javaBuilds.set(file, build);
  return build;
}

let installed: string | undefined;

function installPeers(): string {
  installed ??= tryInstall(join(rootDir, 'bench', 'peers'));
  return installed;
}

function tryInstall(dir: string): string {
  const lockFile = join(dir, 'package-lock.json');
  const marker = join(dir, 'node_modules', '.package-lock.json');
  const wanted = readFileSync(lockFile, 'utf8');
  if (existsSync(marker) && sameVersions(wanted, readFileSync(marker, 'utf8'))) return '';
  process.stderr.write('installing the peers into bench/peers\n');
  const { status, stderr } = spawnSync('npm', ['ci', '--prefix', dir, '--no-audit', '--no-fund'], { encoding: 'utf8' });
  if (status === 0) return '';
  const said = stderr.split('\n').filter((line) => line.startsWith('npm error '));
  return `npm ci --prefix bench/peers failed: ${said.slice(0, 4).join(' ').replaceAll('npm error ', '')}`;
}

/** npm keeps a copy of the lock beside what it installed, without the root entry and what the platform does not need. */
function sameVersions(wanted: string, got: string): boolean {
  const versions = (text: string): Record<string, { version?: string; optional?: boolean }> =>
    (JSON.parse(text) as { packages: Record<string, { version?: string; optional?: boolean }> }).packages;
  const present = versions(got);
  return Object.entries(versions(wanted)).every(
    ([path, { version, optional }]) => path === '' || optional === true || present[path]?.version === version,
  );
}
