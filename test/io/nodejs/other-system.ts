/** Runs work while the process says that it is on another system. The files stay those of this one. */
export async function asOnSystem(system: NodeJS.Platform, work: () => Promise<void>): Promise<void> {
  const real = process.platform;
  Object.defineProperty(process, 'platform', { value: system });
  try {
    await work();
  } finally {
    Object.defineProperty(process, 'platform', { value: real });
  }
}
