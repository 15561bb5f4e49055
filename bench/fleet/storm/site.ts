/** What the configurations of all systems share. */
import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { rootDir } from '../../harness/paths.ts';
import { toLogin } from '../../plant/roaming-device.ts';
import type { Server, ServerCommand } from './server.ts';

/** What a system is set up for. */
export interface Site {
  readonly folder: string;
  /** The devices with a password. If there are none, RabbitMQ and nats-server admit every client. */
  readonly count: number;
  /** The paths of a self-signed certificate and its key. */
  readonly tls: { readonly cert: string; readonly key: string } | undefined;
  /** Only scalebus has this setting. */
  readonly lingerMaxMs?: number | undefined;
}

/** A configured system whose servers do not run yet. */
export interface System {
  readonly name: string;
  readonly guarantee: string;
  readonly commands: readonly ServerCommand[];
  /** Makes the running servers ready for the devices. */
  readonly prepare: (servers: readonly Server[]) => Promise<void>;
  /** The numbers of the reports that it has given back so far. It asks the last server, which no phase leaves down. */
  readonly readNumbers: () => Promise<readonly number[]>;
  /** Ends the connection of `readNumbers`, so that the servers only store the next reports. */
  readonly disconnect?: () => Promise<void>;
  /** Rejects unless all three servers have written the reports so far. Only the peers that replicate have it. */
  readonly checkReplicas?: () => Promise<void>;
  readonly close?: () => void;
}

const commandMsMax = 300_000;

export function listLogins({ count }: Site): readonly ReturnType<typeof toLogin>[] {
  return Array.from({ length: count }, (_, index) => toLogin(index));
}

export function toUrl({ tls }: Site, port: number): string {
  return `${tls === undefined ? 'mqtt' : 'mqtts'}://127.0.0.1:${port}`;
}

export function write({ folder }: Site, name: string, lines: readonly string[]): string {
  writeFileSync(join(folder, name), `${lines.join('\n')}\n`, { mode: 0o600 });
  return join(folder, name);
}

export async function execute(program: string, args: readonly string[], env?: NodeJS.ProcessEnv): Promise<string> {
  const options = { cwd: rootDir, env: { ...process.env, ...env }, timeout: commandMsMax, maxBuffer: 2 ** 26 };
  return (await promisify(execFile)(program, args, options)).stdout.trim();
}
