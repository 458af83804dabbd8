// Style of the web page's scripts. `make lint` checks it.
// This is CommonJS, because only `require` finds the packages below target/, through NODE_PATH.
const { configs } = require('@eslint/js');

module.exports = [
	configs.recommended,
	{
		rules: {
			eqeqeq: ['error', 'smart'],
			'no-var': 'error',
			'prefer-const': 'error',
			// TypeScript checks this, and knows the browser's globals.
			'no-undef': 'off',
		},
	},
];
