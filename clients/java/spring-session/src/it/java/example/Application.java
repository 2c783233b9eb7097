package example;

import jakarta.servlet.http.HttpSession;
import java.security.Principal;
import java.util.Objects;
import java.util.concurrent.Semaphore;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.security.config.annotation.web.builders.HttpSecurity;
import org.springframework.security.web.SecurityFilterChain;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;

/** The application that test/integration/web-sessions-page.test.ts builds and runs. */
@SpringBootApplication
@RestController
public class Application {

  private final Semaphore entered = new Semaphore(0);
  private final Semaphore released = new Semaphore(0);

  public static void main(String[] arguments) {
    SpringApplication.run(Application.class, arguments);
  }

  @Bean
  static SecurityFilterChain security(HttpSecurity http) throws Exception {
    return http.csrf(csrf -> csrf.disable())
        .formLogin(login -> login.successHandler((request, response, user) -> {}))
        .logout(logout -> logout.logoutSuccessHandler((request, response, user) -> {}))
        .build();
  }

  @PostMapping("/user")
  String user(Principal user) {
    return user == null ? "nobody" : user.getName();
  }

  @PostMapping("/get")
  String get(HttpSession session, String name) {
    return Objects.toString(session.getAttribute(name), "");
  }

  @PostMapping("/set")
  void set(HttpSession session, String name) {
    session.setAttribute(name, "set");
  }

  @PostMapping("/slow")
  void slow(HttpSession session, String name) throws InterruptedException {
    entered.release();
    released.acquire();
    set(session, name);
  }

  @PostMapping("/entered")
  void entered() throws InterruptedException {
    entered.acquire();
  }

  @PostMapping("/release")
  void release() {
    released.release();
  }
}
