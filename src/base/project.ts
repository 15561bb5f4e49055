/**
 * Identifies the project of a program by a few 32-bit ids, such as the hashes of its directory's path and inode. Nodes
 * that search this machine for each other join only within a project. It is not a secret, and proves nothing.
 */
export type Project = readonly number[];

/** True if two projects share no id. A program without ids, such as a node on `lan()`, fits every project. */
export function isOtherProject(own: Project, other: Project): boolean {
  return own.length > 0 && other.length > 0 && !own.some((id) => other.includes(id));
}
