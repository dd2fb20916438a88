import sortedBtree from 'sorted-btree';

/**
 * sorted-btree is a CommonJS package with a default export. In Node.js and Deno, a default import
 * yields its whole `exports` object. In Bun and some bundlers, it yields the class itself.
 */
const exported: Partial<Pick<typeof sortedBtree, 'default'>> = sortedBtree;

export const BTree = exported.default ?? (exported as typeof sortedBtree.default);
export type BTree<K, V> = InstanceType<typeof BTree<K, V>>;
