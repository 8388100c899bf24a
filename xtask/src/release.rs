//! Builds the release packages, which all contain the same static binary.

use crate::{pgo, tools};
use anyhow::{Context, Result, ensure};
use std::path::{self, Path, PathBuf};
use xshell::{Shell, cmd};

/// The Debian libraries against which the jar is compiled. It contains none of them.
const JAVA_LIBRARIES: [&str; 4] = [
    "apiguardian-api",
    "junit-jupiter-api",
    "junit-platform-commons",
    "zookeeper",
];

/// A function that takes the output directory, a work directory, the program and its version.
type Packager = fn(&Shell, &Path, &Path, &Path, &str) -> Result<()>;

/// The options of a task that builds one package.
#[derive(clap::Args)]
pub struct Package {
    /// The directory for the package.
    #[arg(default_value = "target/packages")]
    directory: PathBuf,
    /// Package this program instead of building one.
    #[arg(long)]
    binary: Option<PathBuf>,
}

impl Package {
    /// Builds the static binary unless a program is given, and packages it.
    pub fn build(&self, sh: &Shell, packager: Packager) -> Result<()> {
        let out = sh.create_dir(&self.directory)?;
        let work = sh.create_temp_dir()?;
        let binary = program(sh, work.path(), self.binary.as_deref())?;
        let version = version_of(sh, &binary)?;
        packager(sh, &out, &work.path().join("package"), &binary, &version)
    }
}

/// Writes all packages and their checksums to `directory`.
pub fn all(sh: &Shell, directory: &Path, prebuilt: Option<&Path>) -> Result<()> {
    for tool in [
        "dpkg-deb",
        "python3",
        "npm",
        "busybox",
        "curl",
        "nc.openbsd",
    ] {
        ensure!(tools::exists(tool), "{tool} is missing; install it");
    }
    ensure!(
        tools::exists("buildah") || tools::exists("docker"),
        "install buildah or Docker"
    );
    let out = &sh.create_dir(directory)?;
    ensure!(
        sh.read_dir(out)?.is_empty(),
        "{} is not empty; remove it, or specify another directory",
        out.display()
    );

    let temporary = sh.create_temp_dir()?;
    let work = temporary.path();
    let binary = &program(sh, work, prebuilt)?;
    let libraries = cmd!(sh, "ldd {binary}")
        .ignore_status()
        .ignore_stderr()
        .read()?;
    ensure!(
        !libraries.contains("=>"),
        "the binary needs shared libraries, which the image lacks; build it with deploy/static.sh"
    );
    let version = &version_of(sh, binary)?;

    let architecture = std::env::consts::ARCH;
    let name = format!("keepright-{version}-linux-{architecture}");
    sh.copy_file(binary, out.join(&name))?;
    notices(sh, out)?;
    // Only this profile reproduces the program, because each training gives other counts.
    let profile = work.join(pgo::PROFILE);
    if sh.path_exists(&profile) {
        sh.copy_file(profile, out.join(format!("{name}.profdata")))?;
    } else {
        eprintln!("warning: the program has no profile, so it is slower; see `cargo xtask pgo`");
    }
    debian(sh, out, &work.join("deb"), binary, version)?;
    wheel(sh, out, Some(binary), &[])?;
    npm(sh, out, &work.join("npm"), binary, version)?;
    jar(sh, out, &work.join("jar"), binary, version)?;
    image(sh, out, work, version)?;

    let _directory = sh.push_dir(out);
    let files = sh.read_dir(out)?;
    let names = files.iter().filter_map(|file| file.file_name());
    let sums = cmd!(sh, "sha256sum {names...}").read()?;
    println!("{sums}");
    Ok(sh.write_file("SHA256SUMS", sums + "\n")?)
}

/// Builds or copies the program to `work/build/out`, and returns its path. Copies the profile beside
/// it to `work`.
fn program(sh: &Shell, work: &Path, prebuilt: Option<&Path>) -> Result<PathBuf> {
    let binary = work.join("build/out/keepright");
    let source = match prebuilt {
        Some(prebuilt) => prebuilt.to_owned(),
        None => pgo::build(sh, None)?.join("keepright"),
    };
    cmd!(sh, "install -D -m 755 {source} {binary}").run()?;
    let profile = source.with_file_name(pgo::PROFILE);
    if sh.path_exists(&profile) {
        sh.copy_file(profile, work.join(pgo::PROFILE))?;
    }
    Ok(binary)
}

/// Writes the licenses and the third-party notices to `directory`, and returns their paths.
fn notices(sh: &Shell, directory: &Path) -> Result<Vec<PathBuf>> {
    cmd!(sh, "deploy/notices.sh {directory}").run()?;
    let names = ["LICENSE-APACHE", "LICENSE-MIT", "THIRD-PARTY-NOTICES"];
    Ok(names.map(|name| directory.join(name)).into())
}

fn version_of(sh: &Shell, binary: &Path) -> Result<String> {
    let banner = cmd!(sh, "{binary} --version").read()?;
    let version = banner.split_whitespace().nth(1).map(str::to_owned);
    version.context("the binary has reported no version")
}

/// Builds the Python wheel. Without a `prebuilt` program, maturin compiles a release build.
pub fn wheel(sh: &Shell, out: &Path, prebuilt: Option<&Path>, options: &[String]) -> Result<()> {
    let bin = tools::install(sh, "python", "maturin")?;
    let out = sh.create_dir(out)?;
    let work = sh.create_temp_dir()?;
    // maturin includes only the license files below its project.
    notices(sh, Path::new("deploy/python/licenses"))?;
    let mut maturin = cmd!(sh, "{bin}/maturin build --release --out {out} {options...}")
        .env("CARGO_PROFILE_RELEASE_LTO", "fat");
    if let Some(prebuilt) = prebuilt {
        // maturin may link or move the file that Cargo reports, so it gets a copy.
        let copy = work.path().join("keepright");
        sh.copy_file(prebuilt, &copy)?;
        maturin = maturin
            .env("PREBUILT", copy)
            .env("CARGO", path::absolute("deploy/python/prebuilt_cargo.py")?);
    }
    let _directory = sh.push_dir("deploy/python");
    Ok(maturin.run()?)
}

fn debian(sh: &Shell, out: &Path, top: &Path, binary: &Path, version: &str) -> Result<()> {
    cmd!(sh, "install -D -m 755 -t {top}/usr/bin {binary}").run()?;
    for (mode, source, destination) in [
        ("644", "deploy/debian/zoo.cfg", "etc/keepright/zoo.cfg"),
        (
            "644",
            "deploy/systemd/keepright.service",
            "lib/systemd/system/keepright.service",
        ),
        (
            "644",
            "deploy/systemd/keepright.sysusers",
            "usr/lib/sysusers.d/keepright.conf",
        ),
        ("644", "README.md", "usr/share/doc/keepright/README.md"),
        ("644", "deploy/debian/conffiles", "DEBIAN/conffiles"),
        ("755", "deploy/debian/postinst", "DEBIAN/postinst"),
        ("755", "deploy/debian/prerm", "DEBIAN/prerm"),
    ] {
        cmd!(sh, "install -D -m {mode} {source} {top}/{destination}").run()?;
    }
    let work = sh.create_temp_dir()?;
    let licenses = notices(sh, work.path())?;
    let copyright = cmd!(sh, "cat {licenses...}").output()?.stdout;
    sh.write_file(top.join("usr/share/doc/keepright/copyright"), copyright)?;
    cmd!(sh, "{binary} man {top}/usr/share/man/man1")
        .ignore_stdout()
        .run()?;
    cmd!(sh, "gzip -9nr {top}/usr/share/man/man1").run()?;
    let control = sh.read_file("deploy/debian/control")?;
    let architecture = cmd!(sh, "dpkg --print-architecture").read()?;
    sh.write_file(
        top.join("DEBIAN/control"),
        format!("{control}Version: {version}-1\nArchitecture: {architecture}\n"),
    )?;
    // The permissions must not depend on the user's umask.
    cmd!(sh, "chmod -R u=rwX,go=rX {top}").run()?;
    Ok(cmd!(
        sh,
        "dpkg-deb --root-owner-group -Zgzip -z6 --build {top} {out}"
    )
    .run()?)
}

/// Builds the Java test kit in the work directory `top`.
pub fn jar(sh: &Shell, out: &Path, top: &Path, binary: &Path, version: &str) -> Result<()> {
    let pom = sh.read_file("deploy/java/pom.xml")?;
    ensure!(
        pom.contains(&format!("\n  <version>{version}</version>")),
        "deploy/java/pom.xml has another version than the program; change it to {version}"
    );
    tools::install(sh, "debian", "jar")?;
    // With this file, `mvn install:install-file` needs no coordinates.
    sh.write_file(
        top.join("META-INF/maven/keepright/keepright-testing/pom.xml"),
        pom,
    )?;
    notices(sh, &top.join("META-INF"))?;
    // The directory is named after Java's properties `os.name` and `os.arch`.
    let platform = format!(
        "Linux-{}",
        std::env::consts::ARCH.replace("x86_64", "amd64")
    );
    cmd!(sh, "install -D -t {top}/keepright/{platform} {binary}").run()?;
    let libraries = JAVA_LIBRARIES
        .map(|name| format!("/usr/share/java/{name}.jar"))
        .join(":");
    let sources = cmd!(sh, "find deploy/java/src -name *.java").read()?;
    let sources = sources.lines();
    cmd!(
        sh,
        "javac -g --release 8 -cp {libraries} -d {top} {sources...}"
    )
    .run()?;
    Ok(cmd!(
        sh,
        "jar cf {out}/keepright-testing-{version}.jar -C {top} ."
    )
    .run()?)
}

/// Builds the npm package in the work directory `top`.
pub fn npm(sh: &Shell, out: &Path, top: &Path, binary: &Path, version: &str) -> Result<()> {
    cmd!(sh, "install -D -m 755 -t {top}/bin {binary}").run()?;
    let files = ["package.json", "index.js", "index.d.ts"].map(|name| format!("deploy/npm/{name}"));
    cmd!(sh, "install -m 644 -t {top} {files...}").run()?;
    notices(sh, top)?;
    let _directory = sh.push_dir(top);
    let architecture = cmd!(sh, "node --print process.arch").read()?;
    cmd!(sh, "npm pkg set version={version} cpu[0]={architecture}").run()?;
    Ok(cmd!(sh, "npm pack --silent --pack-destination {out}").run()?)
}

/// Builds the image from `work/build` and `work/tools`, which replace the Dockerfile's stages of
/// those names. The archive has Docker's format, because the OCI format has no health check.
fn image(sh: &Shell, out: &Path, work: &Path, version: &str) -> Result<()> {
    cmd!(sh, "install -d -m 755 {work}/build/empty").run()?;
    notices(sh, &work.join("build/out/doc"))?;
    cmd!(sh, "deploy/image/tools.sh {work}/tools/tools").run()?;
    // Older builders also run the replaced stage, so they get only the last one.
    let stages = sh.read_file("deploy/Dockerfile")?;
    let last = stages
        .find("\nFROM scratch")
        .context("the Dockerfile has no stage FROM scratch")?;
    sh.write_file(work.join("context/Dockerfile"), &stages[last..])?;

    let tag = format!("keepright:{version}");
    let archive = out.join(format!("keepright-{version}-image.tar"));
    let [program, programs] =
        ["build", "tools"].map(|name| format!("--build-context={name}={}/{name}", work.display()));
    let build = ["build", "--quiet", &program, &programs, "--tag", &tag];
    if tools::exists("buildah") {
        let _isolation = sh.push_env("BUILDAH_ISOLATION", "chroot");
        // With a temporary store, no image remains on this machine.
        let store = &[
            "--storage-driver=vfs".to_owned(),
            format!("--root={}/images", work.display()),
            format!("--runroot={}/run", work.display()),
        ];
        cmd!(
            sh,
            "buildah {store...} {build...} --format docker {work}/context"
        )
        .run()?;
        cmd!(
            sh,
            "buildah {store...} push --quiet {tag} docker-archive:{archive}:{tag}"
        )
        .run()?;
    } else {
        cmd!(sh, "docker {build...} {work}/context").run()?;
        cmd!(sh, "docker save --output {archive} {tag}").run()?;
    }
    Ok(())
}
