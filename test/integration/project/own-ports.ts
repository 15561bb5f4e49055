import { readFileSync, writeFileSync } from 'node:fs';
import { freePort } from '../../../bench/harness/ports.ts';

/** Free ports in place of those that an example names, so that a test reaches only what it has started. */
export class OwnPorts {
  readonly #ports = new Map<string, number>();

  static async draw(usual: readonly number[]): Promise<OwnPorts> {
    const ports = new OwnPorts();
    for (const port of usual) ports.set(port, await freePort());
    return ports;
  }

  set(usual: number, own: number): void {
    this.#ports.set(String(usual), own);
  }

  inText(text: string): string {
    return text.replaceAll(/(?<=:|-p )\d{4}\b/g, (port) => String(this.#ports.get(port) ?? port));
  }

  inFile(path: string): void {
    writeFileSync(path, this.inText(readFileSync(path, 'utf8')));
  }
}
