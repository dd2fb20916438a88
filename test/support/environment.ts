import type { TestContext } from 'node:test';

/**
 * Replaces all environment variables, and returns a function that restores them. It changes
 * `process.env` in place, because child processes may not see an object that is assigned to it.
 */
export function replaceEnvironment(variables: NodeJS.ProcessEnv): () => void {
  const original = { ...process.env };
  for (const name of Object.keys({ ...original, ...variables })) {
    if (variables[name] === undefined) delete process.env[name];
    else process.env[name] = variables[name];
  }
  return () => void replaceEnvironment(original);
}

const changedBy = new WeakSet<TestContext>();

/** Sets these variables until the end of the test. The value undefined removes a variable. */
export function setEnvironment(t: TestContext, variables: NodeJS.ProcessEnv): void {
  const restore = replaceEnvironment({ ...process.env, ...variables });
  if (!changedBy.has(t)) t.after(restore);
  changedBy.add(t);
}
