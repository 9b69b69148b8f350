package io.github.walpost.spring;

import org.jspecify.annotations.Nullable;

/** An error that stops a consumer, because only an operator can resolve it. */
final class Fault extends RuntimeException {
    private static final long serialVersionUID = 1;

    Fault(String message, @Nullable Throwable cause) {
        super(message, cause);
    }
}
