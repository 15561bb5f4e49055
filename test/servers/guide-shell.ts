import assert from 'node:assert/strict';
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { builtCommand } from '../integration/built-package.ts';
import { eventually } from '../integration/process-fixture.ts';
import { ShellJobs } from './shell-jobs.ts';

/** Runs the lines of a page with the built command, against one node. */
export class GuideShell extends ShellJobs {
  /** The line must give the node a broker. Later lines go to this node. */
  async startNode(line: string): Promise<ChildProcess> {
    const start = this.output.length;
    const running = this.start(`exec ${toShell(line)} --listen 127.0.0.1:0`);
    await this.waitFor('the node', () => /^mqtt /m.test(this.output.slice(start)));
    this.env['SCALEBUS_NODE'] = /^node \S+ (\S+)/m.exec(this.output.slice(start))?.[1] ?? '';
    return running;
  }

  type(line: string): Promise<void> {
    return this.run(`${toShell(line)} --timeout 1m`);
  }

  /** Repeats the command until it prints this. */
  shows(command: string, pattern: RegExp): Promise<void> {
    return this.waitFor(String(pattern), async () => {
      const start = this.output.length;
      await once(this.start(toShell(command)), 'close');
      return pattern.test(this.output.slice(start));
    });
  }

  /** Waits until any line has printed this. */
  prints(text: string): Promise<void> {
    return this.waitFor(text, () => this.output.includes(text));
  }

  waitFor(what: string, holds: () => boolean | Promise<boolean>): Promise<void> {
    return eventually(what, holds, 120_000).catch(() => assert.fail(`no ${what} in\n${this.output.slice(-3000)}`));
  }
}

function toShell(line: string): string {
  return line.replace(/^scalebus/, `'${process.execPath}' '${builtCommand()}'`);
}
