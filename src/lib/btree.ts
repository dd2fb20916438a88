import sortedBtree from 'sorted-btree';

/**
 * sorted-btree is a CommonJS package with a default export. Node.js and Deno import its whole
 * `exports` as the default. Bun and some bundlers import the class.
 */
const exported: Partial<Pick<typeof sortedBtree, 'default'>> = sortedBtree;

export const BTree = exported.default ?? (exported as typeof sortedBtree.default);
export type BTree<K, V> = InstanceType<typeof BTree<K, V>>;
