# Symbols that Rust's standard library expects from Microsoft's C runtime, and that MinGW lacks.

.data

# Marks a program that uses floating point numbers. Nothing reads it.
.globl _fltused
_fltused: .long 0

# The vtable of C++'s type_info. A panic's type descriptor points to it, but never calls it.
.globl "??_7type_info@@6B@"
"??_7type_info@@6B@": .quad 0

.text

# Touches each page of a large stack frame. libgcc has the same function under another name.
.globl __chkstk
__chkstk: jmp ___chkstk_ms
