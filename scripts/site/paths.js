import { join } from 'node:path';
import process from 'node:process';
import { fileURLToPath, URL } from 'node:url';

export const SITE = fileURLToPath(new URL('.', import.meta.url));
export const ROOT = join(SITE, '../..');
/** The copies of the pages that VitePress reads. */
export const PAGES = join(SITE, 'dist/pages');
export const HTML = join(SITE, 'dist/html');
/** The path of the site on its server. It begins and ends with a slash. */
export const BASE = process.env.SITE_BASE ?? '/raftkv/';
