package io.github.walpost.spring;

import org.springframework.boot.SpringBootVersion;
import org.springframework.context.ApplicationContextInitializer;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.util.Assert;

/** Refuses an older Spring Boot, before an auto-configuration fails there on a missing class. */
final class BootVersionCheck implements ApplicationContextInitializer<ConfigurableApplicationContext> {
    @Override
    public void initialize(ConfigurableApplicationContext context) {
        String version = SpringBootVersion.getVersion();
        Assert.state(!version.matches("[23]\\..*"), "walpost's starter needs Spring Boot 4, but this application runs on Spring Boot " + version);
    }
}
