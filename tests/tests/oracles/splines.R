# Compares splines, joint tests and contrasts without noise with R's fits of the pooled rows.
# Usage: Rscript splines.R PROGRAM, where PROGRAM is the path of `tributary`.

library(splines)
library(survival)

program <- normalizePath(commandArgs(trailingOnly = TRUE)[1])
setwd(tempdir())
tributary <- function(..., file = tempfile()) {
  stopifnot(system2(program, shQuote(c(..., "--json")), stdout = file) == 0)
  jsonlite::fromJSON(file, simplifyDataFrame = TRUE)
}

set.seed(1)
n <- 3000
rows <- data.frame(
  age = round(pmin(pmax(rnorm(n, 60, 13), 18), 99)), bmi = round(exp(rnorm(n, 3.3, 0.2)), 2),
  sex = sample(c("f", "m"), n, TRUE), stage = sample(c("I", "II", "III"), n, TRUE),
  weight = round(runif(n, 0.5, 3), 2), person = sample(1000, n, TRUE)
)
risk <- with(rows, (age - 60) / 25 + 4 * log(bmi / 26)^2 + (sex == "m") * (age - 50) / 60 + (stage == "III") / 2)
rows$y <- round(risk + rnorm(n), 3)
rows$event <- rbinom(n, 1, plogis(risk - 1))
rows$years <- round(runif(n, 0.5, 3), 2)
rows$count <- rpois(n, rows$years * exp(risk / 2 - 1))
rows$days <- ceiling(pmin(rexp(n, exp(risk) / 500), 365))
rows$died <- as.numeric(rows$days < 365)
agency <- c("east", "north", "south")[rows$person %% 3 + 1]
for (name in unique(agency)) {
  dir.create(file.path("tables", name), recursive = TRUE)
  write.csv(rows[agency == name, ], file.path("tables", name, "rows.csv"), row.names = FALSE)
}

# Harrell's basis (Regression Modeling Strategies, section 2.4.5), with his default quantiles.
rcs <- function(x, knots) {
  if (length(knots) == 1) {
    outer <- if (knots == 3) 0.1 else if (knots < 7) 0.05 else 0.025
    knots <- quantile(x, seq(outer, 1 - outer, length.out = knots), names = FALSE)
  }
  k <- length(knots)
  cube <- function(knot) pmax(x - knot, 0)^3 / (knots[k] - knots[1])^2
  tail <- function(t) (cube(knots[k]) * (knots[k - 1] - t) - cube(knots[k - 1]) * (knots[k] - t)) / diff(knots)[k - 1]
  cbind(x, sapply(knots[seq_len(k - 2)], function(t) cube(t) + tail(t)))
}

worst <- c(coefficient = 0, error = 0)
record <- function(estimate, std_error, expected, variance) {
  stopifnot(length(estimate) == length(expected))
  distances <- c(max(abs(estimate - expected) / sqrt(variance)), max(abs(std_error / sqrt(variance) - 1)))
  worst <<- pmax(worst, distances)
  distances
}

compare <- function(formula, family, weight = FALSE, person = FALSE) {
  options <- c(if (weight) c("--weight", "weight"), if (person) c("--person", "person"))
  ours <- tributary("regress", "--data", "tables", "--epsilon", "none", "--family", family, options, formula, "rows",
    file = "fit.json")
  rows$w <- if (weight) rows$weight else 1
  if (family == "cox") {
    fit <- coxph(as.formula(formula), rows, weights = w, robust = TRUE)
    covariance <- vcov(fit)
  } else {
    link <- list(linear = gaussian(), logistic = quasibinomial(), poisson = quasipoisson())[[family]]
    fit <- glm(as.formula(formula), link, rows, weights = w, control = list(epsilon = 1e-12))
    units <- if (person) rows$person else seq_len(n)
    covariance <- sandwich::vcovCL(fit, cluster = units, type = "HC0", cadjust = FALSE)
  }
  distances <- record(ours$terms$estimate, ours$terms$std_error, coef(fit), diag(covariance))
  cat(sprintf("%.1e %.1e  %s\n", distances[1], distances[2], formula))
  invisible(list(coefficients = coef(fit), covariance = covariance))
}

compare("y ~ ns(age, knots=c(50, 70)) + sex", "linear")
compare("y ~ ns(age, df=2):sex + rcs(bmi, 3) - 1", "linear", weight = TRUE)
compare("y ~ ns(age, df=2) * ns(bmi, df=2)", "linear", person = TRUE)
compare("event ~ ns(log(bmi), df=4) + rcs(age, 7)", "logistic")
compare("count ~ ns(age, df=3, Boundary.knots=c(35, 85)) + offset(log(years))", "poisson")
compare("Surv(days, died) ~ ns(age, df=3) + ns(bmi, knots=27, Boundary.knots=c(20, 40))", "cox")
fit <- compare("Surv(days, died) ~ rcs(age, c(40, 55, 65, 80)) * sex + stage", "cox")

# The terms of the last fit are the spline (1 to 3), sex (4), stage (5, 6) and the interaction (7 to 9).
at <- function(age) drop(rcs(c(age, 0), c(40, 55, 65, 80))[1, ])
weights <- rbind(c(at(85) - at(50), 0, 0, 0, at(85) - at(50)), c(0, 0, 0, 0, -1, 1, 0, 0, 0))
ours <- tributary("contrast", "fit.json", "age=85 vs age=50", "stage=III vs stage=II", "--at", "sex=m")$contrasts
invisible(record(ours$estimate, ours$std_error, weights %*% fit$coefficients, diag(weights %*% fit$covariance %*% t(weights))))
wald <- function(terms) with(fit, drop(coefficients[terms] %*% solve(covariance[terms, terms], coefficients[terms])))
tests <- tributary("contrast", "fit.json")$tests
expected <- sapply(list(c(1:3, 7:9), c(2:3, 8:9), c(4, 7:9), 5:6, 7:9), wald)
stopifnot(identical(tests$test, c("age", "nonlinear(age)", "sex", "stage", "age:sex")))
statistic <- max(abs(tests$statistic / expected - 1))

cat(sprintf("largest differences: %.1e standard errors in an estimate, %.1e of a standard error, %.1e of a statistic\n",
  worst[1], worst[2], statistic))
stopifnot(worst[1] < 0.05, worst[2] < 0.02, statistic < 0.04)
