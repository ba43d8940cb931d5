/* What the rest of the core tells swift_runtime.c. */
#pragma once

/* Makes reference counts atomic for good. Call it before a second thread runs Swift. */
void swift_runtime_expect_threads(void);
