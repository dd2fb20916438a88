import type * as Croner from 'croner';

export function loadCroner(): typeof Croner;
